"""Code that runs on a worker in the copy of the user's own interpreter. The host's `_native/` is the other half."""
