name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  CARGO_TERM_COLOR: never

defaults:
  run:
    shell: bash

jobs:
  list:
    runs-on: ubuntu-latest
    outputs:
      scripts: ${{ steps.list.outputs.scripts }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        working-directory: .ci/nightly
        run: echo "scripts=$(jq -cn '$ARGS.positional' --args -- *)" >> "$GITHUB_OUTPUT"

  run:
    needs: list
    name: ${{ matrix.script }}
    runs-on: ubuntu-latest
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        script: ${{ fromJSON(needs.list.outputs.scripts) }}
    env:
      SCRIPT: ${{ matrix.script }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The checks of upgrades and of the public interface build older commits.
          fetch-depth: 0
      - uses: actions/setup-node@v6
        if: matrix.script == 'model'
        with:
          node-version: 26
      - name: Tools
        run: |
          rustup toolchain install stable --profile minimal --component clippy --component rustfmt
          rustup default stable
          sudo apt-get update
          case $SCRIPT in
            coverage) rustup component add llvm-tools ;;
            deploy)
              sudo apt-get install -y prometheus etcd-server
              conda create -y -p "$RUNNER_TEMP/kube" --override-channels -c conda-forge kubernetes-server kubernetes-client
              echo "$RUNNER_TEMP/kube/bin" >> "$GITHUB_PATH"
              ;;
            foreign) sudo apt-get install -y protobuf-compiler golang-etcd-server-dev ;;
            targets) rustup target add aarch64-apple-darwin x86_64-pc-windows-msvc ;;
          esac
      - name: Run
        run: |
          command=(".ci/nightly/$SCRIPT")
          if [ "$SCRIPT" = slurm ]; then command=(sudo --preserve-env env "PATH=$PATH" "${command[@]}"); fi
          "${command[@]}" | tee "$RUNNER_TEMP/log"
          # A script that lacks a tool exits with 0, which must not count as a pass here.
          if grep '^SKIPPED' "$RUNNER_TEMP/log"; then exit 1; fi
