//! A change to what a seed token generates is made on purpose.
//!
//! Each line of `testdata/tokens.txt` holds a token, a number of consecutive seeds that start at
//! that token, and four digests of those seeds' schedules. `cargo bless` rewrites the digests. The
//! changelog then names the profiles, because their tokens no longer reproduce earlier runs.

use raft_json::json;
use raft_sim::{
    digest::Digest,
    random::token::{self, SeedArgument, SeedToken},
    schedule::swarm::{self, ProfileId},
};

const PINNED: &str = include_str!("../../testdata/tokens.txt");

/// Returns the line of `testdata/tokens.txt` for `count` seeds from `first` on.
fn line(first: &str, count: u64) -> String {
    let Ok(SeedArgument::Token(SeedToken { profile, seed })) = token::parse(first) else {
        panic!("{first} is not a seed token");
    };

    let mut digests = [(); 4].map(|()| Digest::new());
    for seed in seed..=seed + (count - 1) {
        let schedule = swarm::schedule(swarm::plan(&profile, seed).unwrap(), seed, "core");
        let rest = json!({
            "token": schedule.token,
            "key": schedule.key,
            "heal_at_ns": schedule.heal_at_ns,
            "core": schedule.core,
            "drift_ppb": schedule.drift_ppb,
            "unknown": schedule.unknown,
        });
        let parts = [
            raft_json::to_vec(&schedule.plan),
            raft_json::to_vec(&schedule.ops),
            raft_json::to_vec(&schedule.faults),
            raft_json::to_vec(&rest),
        ];
        for (digest, part) in digests.iter_mut().zip(parts) {
            digest.bytes(&part.unwrap());
        }
    }

    let [plan, ops, faults, rest] = digests.map(|digest| digest.value());
    format!("{first} {count} plan={plan:016x} ops={ops:016x} faults={faults:016x} rest={rest:016x}")
}

#[test]
fn tokens_generate_the_pinned_schedules() {
    let generate = |pinned: &str| {
        let words: Vec<&str> = pinned.split(' ').collect();
        line(words[0], words[1].parse().unwrap()) + "\n"
    };
    let generated: String = PINNED.lines().map(generate).collect();
    expect_test::expect_file!["../../testdata/tokens.txt"].assert_eq(&generated);
}

#[test]
fn every_profile_is_pinned() {
    let tokens = ProfileId::ALL
        .iter()
        .map(|profile| SeedToken { profile: profile.name().to_owned(), seed: 0 }.to_string());
    let missing: Vec<_> =
        tokens.filter(|token| !PINNED.contains(token)).map(|token| line(&token, 100)).collect();
    assert!(missing.is_empty(), "add to testdata/tokens.txt:\n{}", missing.join("\n"));
}
