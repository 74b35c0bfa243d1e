# GitLab CI: fuzz in four parallel jobs, then merge their reports.
# `sim` is the binary that lists your systems. `--shard auto` reads CI_NODE_INDEX and CI_NODE_TOTAL.
fuzz:
  parallel: 4
  script:
    - cargo run --release --bin sim -- fuzz --seed $CI_COMMIT_SHA --runs 40000 --shard auto --out parts/$CI_NODE_INDEX
  artifacts:
    when: always
    paths: [parts]
merge:
  needs: [fuzz]
  when: always
  script:
    - cargo run --release --bin sim -- merge parts --out whole --junit whole/junit.xml
  artifacts:
    when: always
    paths: [whole]
    reports:
      junit: whole/junit.xml
