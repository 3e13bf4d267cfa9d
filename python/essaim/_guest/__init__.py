"""Code that runs in the sandbox (the guest), in the WebAssembly interpreter.

The user's own interpreter (the host) imports `arrays`, `data`, `paths`, `rebuild`, `sections` and `windows`, too, because
both sides must agree on them. No module here may import the rest of the package.
"""
