name: ci

on: [push, pull_request]

permissions:
  contents: read

env:
  CARGO_TERM_COLOR: never

jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - name: Toolchain
        run: rustup toolchain install stable --profile minimal --component clippy --component rustfmt && rustup default stable
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Everything
        run: .ci/run
