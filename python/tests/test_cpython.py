"""CPython's own tests of `concurrent.futures`, on `Swarm`. They come with most builds of Python 3.12 and later."""

import importlib

import pytest

import essaim

util = pytest.importorskip("test.test_concurrent_futures.util", reason="optional: this Python does not have its own tests")

# Tests that fail, with the reason.
DIFFERENT = {
    "test_max_workers_negative": "a swarm has no `max_workers`, and can have no cores of its own",
    "test_cancel_futures": "it expects running calls to finish, and a swarm cancels them, too",
}
# These pass only if the round trip of a call happens to be long enough.
DIFFERENT |= dict.fromkeys(
    """test_map_timeout test_future_times_out test_timeout test_first_completed test_first_completed_some_already_completed
    test_first_exception test_first_exception_some_already_complete test_first_exception_one_already_failed""".split(),
    "it needs a call that sleeps, and sleeping takes no time in the sandbox",
)
ADAPTER = "import essaim; Swarm = lambda max_workers: essaim.Swarm(cpus=1)"


def Swarm(max_workers):
    return essaim.Swarm(cpus=1)


class SwarmMixin(util.BaseTestCase):
    worker_count = 2
    executor_type = staticmethod(Swarm)
    executor_kwargs = {}

    @pytest.fixture(autouse=True)
    def _adapt(self, request, monkeypatch):
        """Lets the tests that start Python find the class."""
        if request.node.name in DIFFERENT:
            request.applymarker(pytest.mark.xfail(reason=DIFFERENT[request.node.name]))
        run = _mixin("test_shutdown", "assert_python_ok")
        monkeypatch.setattr(
            "test.test_concurrent_futures.test_shutdown.assert_python_ok",
            lambda option, text: run(option, text.replace("from concurrent.futures import Swarm", ADAPTER)),
        )

    def setUp(self):
        super().setUp()
        self.executor = essaim.Swarm(cpus=self.worker_count, **self.executor_kwargs)

    def tearDown(self):
        self.executor.shutdown()
        super().tearDown()


def _mixin(module, name):
    return getattr(importlib.import_module(f"test.test_concurrent_futures.{module}"), name)


class TestExecutor(SwarmMixin, _mixin("executor", "ExecutorTest")):
    pass


class TestAsCompleted(SwarmMixin, _mixin("test_as_completed", "AsCompletedTests")):
    pass


class TestWait(SwarmMixin, _mixin("test_wait", "WaitTests")):
    pass


class TestShutdown(SwarmMixin, _mixin("test_shutdown", "ExecutorShutdownTest")):
    pass


class TestInitializer(SwarmMixin):
    executor_kwargs = {"initializer": _mixin("test_init", "init"), "initargs": ["initialized"]}
    test_initializer = _mixin("test_init", "InitializerMixin").test_initializer
