#!/bin/sh
#SBATCH --array=1-16
#SBATCH --cpus-per-task=4
#
# Slurm: each task of the array runs one shard. Submit it with slurm-submit.sh, from a directory
# whose target/ is visible on every node. `sim` is the binary that lists your systems.
#
# `--shard auto` counts the tasks of the array. To repeat only tasks 7 and 9, submit with
# `--array=7,9` and replace `auto` with `$SLURM_ARRAY_TASK_ID/16`.
target/release/sim fuzz --runs 1000000 --shard auto --jobs 4 --out parts/$SLURM_ARRAY_TASK_ID
