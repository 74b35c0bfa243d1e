#!/bin/sh
# Submits fuzz.sbatch, and a job that merges the reports when all of its tasks have ended.
array=$(sbatch --parsable fuzz.sbatch)
sbatch --dependency=afterany:$array --wrap "target/release/sim merge parts --out whole"
