#!/bin/sh
# Fuzzes in four processes on one host, then merges their reports.
# `sim` is the binary that lists your systems.
#
# A single process already uses all cores. Use several processes if the system under test can abort
# its process, because you then lose only one shard and can run that shard again.
cargo build --release --bin sim
for shard in 1 2 3 4; do
  target/release/sim fuzz --runs 40000 --shard $shard/4 --jobs 1 --out parts/$shard &
done
wait
target/release/sim merge parts --out whole
