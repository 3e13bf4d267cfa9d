"""The pool: calls that the user's own interpreter makes, in processes that last, as on this machine.

`_guest/native/` is the half that runs in these processes.
"""
