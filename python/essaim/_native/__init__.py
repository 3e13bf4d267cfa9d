"""The mode `Swarm(python="native")`: sends the user's own interpreter, and pickles calls for it.

`_guest/native/` is the half that runs on the workers. Batches, jobs and results are those of the other modes.
"""
