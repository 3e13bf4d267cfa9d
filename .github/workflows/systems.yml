# Runs the tests on Windows and macOS, and tries there the packages that Linux has built for them.
name: systems

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: systems-${{ github.ref }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        # x86-64, arm64, x86-64
        system: [windows-2025, macos-15, macos-15-intel]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 150
    env:
      CARGO_INCREMENTAL: 0
      # Windows has no NASM.
      AWS_LC_SYS_PREBUILT_NASM: 1
    steps:
      # cli/embedded has symbolic links.
      - run: git config --global core.symlinks true
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: cargo test --workspace --locked --no-fail-fast

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: sudo apt-get update && sudo apt-get install --yes gcc-mingw-w64-x86-64-win32
      - run: packaging/build windows macos-aarch64 macos-x86_64
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist
          retention-days: 7

  packages:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        system: [windows-2025, macos-15, macos-15-intel]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 90
    steps:
      - run: git config --global core.symlinks true
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - uses: actions/setup-python@v5
        with:
          python-version: "3.13"
      - if: runner.os == 'macOS'
        run: packaging/try
      - if: runner.os == 'Windows'
        run: |
          powershell -NoProfile -ExecutionPolicy Bypass -File packaging/try.ps1
          pwsh -NoProfile -File packaging/try.ps1
      # pip chooses the wheel by its tag. Native programs run only on Linux.
      - name: Test the Python package from its wheel
        if: ${{ !cancelled() }}
        run: |
          pip install --no-index --no-deps --find-links dist essaim
          pip install cloudpickle tqdm pytest pytest-timeout ipython joblib pandas 'scikit-learn==1.9.*'
          pytest python -rs --ignore-glob '*/test_native*'
