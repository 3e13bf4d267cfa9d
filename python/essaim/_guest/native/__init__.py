"""Code that runs in the processes of the user's own interpreter. The host's `_native/` is the other half."""
