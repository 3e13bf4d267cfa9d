"""The libraries in the scientific interpreter work, or say why they cannot."""

import io
import secrets

import pytest

from essaim import DifferenceWarning, Swarm
from essaim._scientific import PACKAGES

np = pytest.importorskip("numpy")
pd = pytest.importorskip("pandas")

# Statements that use each package, which is `p`. The last one is true.
USES = {
    "PIL": "import PIL.Image as i; i.new('L', (8, 4), 7).save(f, 'PNG'); i.open(f).resize((2, 1)).tobytes() == b'\\7\\7'",
    "attr": "p.make_class('A', ['x'])(1).x == 1",
    "attrs": "p.asdict(p.make_class('A', ['x'])(1)) == {'x': 1}",
    "bs4": "p.BeautifulSoup('<p>a<b>c', 'lxml').b.text == 'c'",
    "charset_normalizer": "str(p.from_bytes('été'.encode()).best()) == 'été'",
    "cloudpickle": "p.loads(p.dumps(lambda: 3))() == 3",
    "contourpy": "len(p.contour_generator(z=[[0, 0], [1, 1]]).lines(0.5)) == 1",
    "cycler": "len(p.cycler(a=[1, 2]) * p.cycler(b=[1, 2])) == 4",
    "dateutil": "import dateutil.parser; p.parser.parse('3 May 2021').month == 5",
    "defusedxml": "import defusedxml.ElementTree; p.ElementTree.fromstring('<a>b</a>').text == 'b'",
    "fontTools": "from fontTools.misc.transform import Offset; Offset(1, 2).transformPoint((1, 1)) == (2, 3)",
    "formulaic": "import pandas; p.model_matrix('x', pandas.DataFrame({'x': list('abc')})).shape == (3, 3)",
    "html5lib": "''.join(p.parse('<p>a<b>c').itertext()) == 'ac'",
    "jinja2": "p.Template('{{ a + 1 }}').render(a=1) == '2'",
    "joblib": "p.Parallel(2)(p.delayed(abs)(x) for x in [-1, -2]) == [1, 2]",
    "kiwisolver": "x, s = p.Variable(), p.Solver(); s.addConstraint(x + 1 == 3); s.updateVariables(); x.value() == 2",
    "lxml": "import lxml.etree; p.etree.XML('<a><b>c</b></a>').xpath('b/text()') == ['c']",
    "markupsafe": "p.escape('<') == '&lt;'",
    "matplotlib": "import matplotlib.pyplot as l; l.title('$x^2$'); l.savefig(f, format='pdf'); f.getvalue()[:4] == b'%PDF'",
    "more_itertools": "list(p.chunked('abc', 2)) == [['a', 'b'], ['c']]",
    "mpl_toolkits": "import pylab; pylab.axes(projection='3d').plot([0, 1], [0, 1], [0, 1]); pylab.savefig(f); f.tell()",
    "mpmath": "p.mp.dps = 30; str(p.pi).endswith('338328')",
    "narwhals": "import pandas; p.from_native(pandas.DataFrame({'a': [1, 2]}))['a'].sum() == 3",
    "networkx": "p.shortest_path(p.cycle_graph(5), 0, 3) == [0, 4, 3]",
    "numpy": "p.linalg.solve([[2]], [4]) == 2",
    "openpyxl": "w = p.Workbook(); w.active['A1'] = 3; w.save(f); p.load_workbook(f).active['A1'].value == 3",
    "packaging": "from packaging.version import Version; Version('1.10') > Version('1.9')",
    "pandas": "p.read_csv(io.StringIO('a\\n1\\n2')).a.sum() == 3",
    "patsy": "p.dmatrix('x', {'x': list('abc')}).shape == (3, 3)",
    "pylab": "len(p.plot([1, 2])) == 1",
    "pyparsing": "list(p.Word(p.nums)[...].parse_string('1 23')) == ['1', '23']",
    "pypdf": "w = p.PdfWriter(); w.add_blank_page(9, 9); w.write(f); len(p.PdfReader(f).pages) == 1",
    "regex": "p.findall(r'\\p{Lu}', 'aÉ') == ['É']",
    "reportlab": "from reportlab.pdfgen.canvas import Canvas; c = Canvas(f); c.drawString(9, 9, 'a'); c.save(); f.tell()",
    "scipy": "abs(p.integrate.quad(lambda x: x, 0, 2)[0] - 2) < 1e-9",
    "seaborn": "p.histplot([1, 2, 2, 3], kde=True).figure.savefig(f); f.getvalue()[1:4] == b'PNG'",
    "six": "p.ensure_text(b'a') == 'a'",
    "sklearn": "from sklearn.svm import SVC; SVC().fit([[0], [1]], [0, 1]).predict([[1]]) == 1",
    "soupsieve": "import bs4; len(p.select('p > b', bs4.BeautifulSoup('<p><b>', 'html.parser'))) == 1",
    "statsmodels": "from statsmodels.api import OLS; abs(OLS([2, 4, 6], [1, 2, 3]).fit().params[0] - 2) < 1e-9",
    "sympy": "x = p.Symbol('x'); p.integrate(2 * x, x) == x**2",
    "tabulate": "p.tabulate([[1, 2]], tablefmt='plain') == '1  2'",
    "threadpoolctl": "p.threadpool_limits(1).restore_original_limits(); p.threadpool_info() == []",
    "tomli_w": "p.dumps({'a': 1}) == 'a = 1\\n'",
    "toolz": "p.frequencies('aba') == {'a': 2, 'b': 1}",
    "tqdm": "list(p.tqdm([1, 2], file=io.StringIO())) == [1, 2]",
    "typing_extensions": "p.get_args(p.Literal[1]) == (1,)",
    "tzdata": "import datetime, zoneinfo; datetime.datetime(2020, 7, 1, tzinfo=zoneinfo.ZoneInfo('Europe/Paris')).dst()",
    "wrapt": "p.ObjectProxy(2) + 1 == 3",
    "xlrd": "p.xldate_as_datetime(43831, 0).year == 2020",
    "xlsxwriter": "w = p.Workbook(f); w.add_worksheet().write(0, 0, 3); w.close(); f.getvalue()[:2] == b'PK'",
    "xmltodict": "p.parse('<a>b</a>') == {'a': 'b'}",
    "yaml": "p.load('a: [1]', p.CSafeLoader if p.__with_libyaml__ else p.SafeLoader) == {'a': [1]}",
}


def use(package, text):
    statements, _, check = text.rpartition("; ")
    exec(statements, variables := {"p": __import__(package), "io": io, "f": io.BytesIO()})
    return bool(eval(check, variables))


@pytest.mark.filterwarnings("error:a call has")
@pytest.mark.parametrize("package", sorted(PACKAGES | USES.keys()))
def test_each_package_that_is_built_in_works(scientific, package):
    assert package in PACKAGES
    assert scientific.submit(use, package, USES[package]).result()


def test_a_table_takes_new_columns(scientific):
    def tables():
        table = pd.DataFrame({"a": [1, 2], "b": [0.5, 1.5]})
        table["c"] = table.a * 2
        table.insert(0, "d", 7)
        return table[["c", "a", "d"]], pd.crosstab(pd.Series(list("xxy")), pd.Series(list("uvu")))

    for there, here in zip(scientific.submit(tables).result(), tables(), strict=True):
        pd.testing.assert_frame_equal(there, here)


def test_columns_of_texts_and_times_repeat_by_counts(scientific):
    def repeated():
        columns = [pd.Series(["a", "b"]), pd.Series(pd.date_range("2020", periods=2, tz="UTC"))]
        return [column.repeat(counts) for column in columns for counts in [2, [1, 2], np.array([1, 2])]]

    for there, here in zip(scientific.submit(repeated).result(), repeated(), strict=True):
        pd.testing.assert_series_equal(there, here)


def draw():
    """Returns the pixels of a chart with text."""
    import matplotlib.pyplot as plt

    with plt.style.context("ggplot"):
        figure, axes = plt.subplots(figsize=(3, 2))
        axes.plot([1, 3, 2])
        axes.set_title(r"Été $\alpha^2$")
        figure.savefig(file := io.BytesIO(), format="png")
    return plt.imread(io.BytesIO(file.getvalue()))


@pytest.mark.filterwarnings("error:a call has")
def test_matplotlib_draws_as_it_does_here(scientific):
    pytest.importorskip("matplotlib", reason="optional: the comparison needs matplotlib 3.11")
    assert np.abs(scientific.submit(draw).result() - draw()).mean() < 1e-3


def test_matplotlib_draws_with_the_fonts_that_the_initializer_has_opened(scientific):
    with Swarm(secrets.token_hex(8), public=True, python="scientific", initializer=draw) as swarm:
        assert (swarm.submit(draw).result() == scientific.submit(draw).result()).all()


def test_pillow_names_what_it_lacks(scientific):
    def write():
        from PIL import Image

        Image.new("RGB", (8, 8)).save(io.BytesIO(), "JPEG")

    def read():
        import matplotlib.cbook
        from PIL import Image

        Image.open(matplotlib.cbook.get_sample_data("grace_hopper.jpg")).load()

    def label():
        from PIL import Image, ImageDraw

        ImageDraw.Draw(Image.new("L", (8, 8))).text((0, 0), "a")

    for function in [write, read]:
        with pytest.raises(OSError, match="jpeg .* the sandbox's Pillow"):
            scientific.submit(function).result()
    with pytest.raises(DifferenceWarning, match="no FreeType"):
        scientific.submit(label).result()


def test_a_request_for_errors_of_floating_point_fails(scientific):
    def logarithm():
        with np.errstate(all="raise"):
            return np.log(np.array([-1.0]))

    with pytest.raises(DifferenceWarning, match="no errors of floating point"):
        scientific.submit(logarithm).result()


def test_a_long_dot_product_of_float32_does_not_saturate(scientific):
    def products():
        ones = np.ones(20_000_000, "f4")
        return ones @ ones, ones.dot(ones), np.linalg.norm(ones) ** 2

    assert scientific.submit(products).result() == pytest.approx([2e7] * 3)
