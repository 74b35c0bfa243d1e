//! Every path that an earlier release made public still compiles, even if it has since moved or
//! been hidden from the documentation.
//!
//! The compiler does the checking. Never remove a name from this file.

#![allow(unused_imports, deprecated, reason = "importing the names is the test")]

const _: () = {
    use raft_sim::check::{check, replay};
};
const _: () = {
    use raft_sim::cli::{error, exit, main, main_of};
};
const _: () = {
    use raft_sim::cli::args::{
        Arguments, CheckArgs, Command, DiffArgs, DigestArgs, DoctorArgs, ExplainArgs, ExportArgs,
        FuzzArgs, ImportArgs, MergeArgs, OutputArgs, PlanArgs, ReplayArgs, RunArgs, SeedArgs,
        SelftestArgs, ShrinkArgs, SubjectArgs, ViewArgs, command,
    };
};
const _: () = {
    use raft_sim::cli::interrupt::Interrupt;
};
const _: () = {
    use raft_sim::cli::print::{note, page, result, width};
};
const _: () = {
    use raft_sim::cli::progress::{Progress, Stopwatch, per_second, seconds};
};
const _: () = {
    use raft_sim::cli::resolve::{
        PROFILE_DEFAULT, RUNS_DEFAULT, Seed, Seeds, duration_ms, duration_of, jobs, oracles,
        recipe, refused, seed, seeds, shard, system,
    };
};
const _: () = {
    use raft_sim::collections::{FixedHash, FixedHasher, FixedMap, FixedSet};
};
const _: () = {
    use raft_sim::digest::{Digest, hex, unhex};
};
const _: () = {
    use raft_sim::error::CliError;
};
const _: () = {
    use raft_sim::exit::Exit;
};
const _: () = {
    use raft_sim::export::{Format, Refused, Run, run, trace};
};
const _: () = {
    use raft_sim::fault::{axes, check, plan, schedule, swarm};
};
const _: () = {
    use raft_sim::fault::fates::{Fates, MessageFate};
};
const _: () = {
    use raft_sim::files::{can_be_folder, in_folder, prepare, read, write};
};
const _: () = {
    use raft_sim::fuzz::{
        Besides, Campaign, CampaignResult, Stop, Watch, run, run_and_shrink, run_besides, run_with,
    };
};
const _: () = {
    use raft_sim::fuzz::branch::{Branches, Doomed, Tally};
};
const _: () = {
    use raft_sim::fuzz::corpus::{Corpus, SCHEDULES_MAX, Score};
};
const _: () = {
    use raft_sim::fuzz::divergence::{Divergence, locate};
};
const _: () = {
    use raft_sim::fuzz::finding::{Finding, Findings, keep, write_run};
};
const _: () = {
    use raft_sim::fuzz::fingerprint::{Fingerprint, needs_trace, of_panic, of_violation};
};
const _: () = {
    use raft_sim::fuzz::gate::{RUNS_MIN, Vacuous, judge};
};
const _: () = {
    use raft_sim::fuzz::guard::{Crash, guarded, judge, run};
};
const _: () = {
    use raft_sim::fuzz::kin::Group;
};
const _: () = {
    use raft_sim::fuzz::known::{FILE, Known, Muted};
};
const _: () = {
    use raft_sim::fuzz::percentile::Histogram;
};
const _: () = {
    use raft_sim::fuzz::pool::in_order;
};
const _: () = {
    use raft_sim::fuzz::rates::{Rates, traits};
};
const _: () = {
    use raft_sim::fuzz::recipe::{Recipe, RecipeError, Setting, nanoseconds};
};
const _: () = {
    use raft_sim::fuzz::seeds::SeedSet;
};
const _: () = {
    use raft_sim::fuzz::shard::Shard;
};
const _: () = {
    use raft_sim::fuzz::shrink::{Ended, Keeper, Limits, SameFailure, Shrunk, Size, Tried, shrink};
};
const _: () = {
    use raft_sim::fuzz::summary::{AxisSum, LinSum, PerRun, Summary};
};
const _: () = {
    use raft_sim::fuzz::trial::{Cause, Ended, Failure, Trial, ended, is_rechecked, run, same};
};
const _: () = {
    use raft_sim::host::{
        Body, Bytes, Claim, Entry, Hosted, Liberties, LogIndex, LogPosition, Maker, Message,
        MessageKind, MessageLabel, NodeId, PROMISES, PeerView, Promises, Raft, Read, Restart, Role,
        Save, Snapshot, Status, Term, Wait, Work, liberties,
    };
};
const _: () = {
    use raft_sim::layer::{Line, Rule, Sight};
};
const _: () = {
    use raft_sim::lin::{
        Budget, Contradiction, Exhausted, Explanation, FileOptions, FileReport, Format, How,
        Illegal, Level, ModelName, Report, Right, Verdict, Witness, check, check_file, check_level,
        check_model, contradiction, explain,
    };
};
const _: () = {
    use raft_sim::lin::explain::{Contradiction, Drawn, Explanation, Right, explain};
};
const _: () = {
    use raft_sim::lin::formats::{
        FileAnswer, FileOptions, FileReport, Format, Initial, ModelName, ReadOptions,
        ToldOperation, Violation, check_file, check_file_as, convert, objects, read_jsonl,
    };
};
const _: () = {
    use raft_sim::lin::formats::codec::{
        Codec, KvCodec, RegisterCodec, StringsCodec, Tokens, unknown_name, wrong_kind,
    };
};
const _: () = {
    use raft_sim::lin::formats::datum::Datum;
};
const _: () = {
    use raft_sim::lin::formats::edn::{events, read_one};
};
const _: () = {
    use raft_sim::lin::formats::elle_json::events;
};
const _: () = {
    use raft_sim::lin::formats::events::{Event, Kind, pair};
};
const _: () = {
    use raft_sim::lin::formats::jepsen_log::{MARKER, events};
};
const _: () = {
    use raft_sim::lin::formats::jsonl::{events, write};
};
const _: () = {
    use raft_sim::lin::formats::text::{TEXT_MAX, read_all};
};
const _: () = {
    use raft_sim::lin::generate::{Calls, Dice, Shape, linearizable};
};
const _: () = {
    use raft_sim::lin::graph::Graph;
};
const _: () = {
    use raft_sim::lin::history::{HistoryError, OPERATIONS_MAX, Operation, validate};
};
const _: () = {
    use raft_sim::lin::html::{page, page_in_words};
};
const _: () = {
    use raft_sim::lin::initial::{Starting, Suspicion, suspect};
};
const _: () = {
    use raft_sim::lin::model::Model;
};
const _: () = {
    use raft_sim::lin::models::bank::{Accounts, Balances, Bank, Call, Reply};
};
const _: () = {
    use raft_sim::lin::models::counter::{Call, Counter, Reply};
};
const _: () = {
    use raft_sim::lin::models::kv::{Kv, Lists};
};
const _: () = {
    use raft_sim::lin::models::lock::{Call, Lock, Reply};
};
const _: () = {
    use raft_sim::lin::models::queue::{Call, Queue, Reply};
};
const _: () = {
    use raft_sim::lin::models::rw_register::{Call, Reply, RwRegister, Step};
};
const _: () = {
    use raft_sim::lin::models::set::{Call, Reply, Set};
};
const _: () = {
    use raft_sim::lin::models::strings::{Call, Reply, Strings};
};
const _: () = {
    use raft_sim::lin::models::txn::{Call, ListAppend, Reply, Step};
};
const _: () = {
    use raft_sim::lin::quick::Quick;
};
const _: () = {
    use raft_sim::lin::register::{Access, decide};
};
const _: () = {
    use raft_sim::lin::search::{Answer, Cost, Stuck, search, search_plainly};
};
const _: () = {
    use raft_sim::lin::space::{ClassId, Interned, ROOT, Space, StateId, Traits};
};
const _: () = {
    use raft_sim::lin::split::{Part, by_key};
};
const _: () = {
    use raft_sim::lin::stream::{Progress, Stream, StreamError, replay};
};
const _: () = {
    use raft_sim::lin::twin::{
        Disagreement, Subject, Tally, campaign, compare, every_register_history, linearizable,
        random_kv,
    };
};
const _: () = {
    use raft_sim::lin::weak::{Level, check_level};
};
const _: () = {
    use raft_sim::lin::witness::{Witness, verify};
};
const _: () = {
    use raft_sim::naive::{Body, Bug, Message, Naive, systems};
};
const _: () = {
    use raft_sim::oracle::{
        Observation, OracleId, OracleLevel, OracleSetup, Oracles, Phase, Published, Violation,
    };
};
const _: () = {
    use raft_sim::oracle::sometimes::{Asks, GATE_RUNS, MARKS, Mark, Missing, Tally};
};
const _: () = {
    use raft_sim::outcome::{
        AxisCount, FatesMet, LinHow, Line, OracleLevel, RunOptions, RunOutcome, RunStats, Verdict,
    };
};
const _: () = {
    use raft_sim::pipe::system;
};
const _: () = {
    use raft_sim::process::{
        Answer, BootRefused, Changed, Claim, DiskImage, Effect, Ending, Entry, EntryId, HardRecord,
        Input, Kind, Liberties, MessageKind, MessageLabel, NodeView, Ns, PeerView, Process,
        Promises, Publish, Snapshot, Standing, Start, Stepped, Told, Wording, naive,
    };
};
const _: () = {
    use raft_sim::process::core::Core;
};
const _: () = {
    use raft_sim::process::letter::{Letter, Said, Wording};
};
const _: () = {
    use raft_sim::process::options::options;
};
const _: () = {
    use raft_sim::process::standing::{Standing, Told};
};
const _: () = {
    use raft_sim::process::view::{Changed, Loads, NodeView, PeerView};
};
const _: () = {
    use raft_sim::random::prf::{BadRunKey, Domain, Prf, RunKey};
};
const _: () = {
    use raft_sim::random::sample::{
        below, between, comes_true, exponential, log_uniform, weighted,
    };
};
const _: () = {
    use raft_sim::random::stream::{Purpose, Stream};
};
const _: () = {
    use raft_sim::random::token::{GENERATOR, SeedArgument, SeedError, SeedToken, parse};
};
const _: () = {
    use raft_sim::replay::{ReplayError, Replayed, Score, compare, replay_schedule, replay_trace};
};
const _: () = {
    use raft_sim::report::{files, story, summary};
};
const _: () = {
    use raft_sim::report::account::{Account, Asked, Parts, Subject};
};
const _: () = {
    use raft_sim::report::brief::{block, of};
};
const _: () = {
    use raft_sim::report::github::{annotations, harmless, summary};
};
const _: () = {
    use raft_sim::report::json::{VERSION, decimal, of, percentiles, report};
};
const _: () = {
    use raft_sim::report::junit::of;
};
const _: () = {
    use raft_sim::report::merge::{Apart, Part, Whole, merge};
};
const _: () = {
    use raft_sim::report::rate::{per_second, seconds};
};
const _: () = {
    use raft_sim::report::read::{Report, read};
};
const _: () = {
    use raft_sim::report::text::{block, of, progress};
};
const _: () = {
    use raft_sim::report::view::page;
};
const _: () = {
    use raft_sim::schedule::{
        ClientOp, DiskOpId, Exception, Expectation, Fault, MessageId, Operation, Schedule,
        TimedFault,
    };
};
const _: () = {
    use raft_sim::schedule::axes::{AxisChoice, UnknownAxis};
};
const _: () = {
    use raft_sim::schedule::check::{
        CLIENTS_MAX, DRIFT_MAX_PPB, Impossible, KEYS_MAX, TIME_MAX_NS, VOTERS_MAX,
    };
};
const _: () = {
    use raft_sim::schedule::keep::Kept;
};
const _: () = {
    use raft_sim::schedule::plan::{
        AdmissionPlan, Axis, Chance, ConditionPlan, DisablePlan, DiskPlan, FoundingPlan, Knobs,
        NetPlan, OperatePlan, Plan, PoisonPlan, PolicyPlan, PressurePlan, RecoveryPlan,
        ReplacePlan, SnapshotPlan, TimedPlan, UnreachablePlan, VersionPlan, WorkPlan,
    };
};
const _: () = {
    use raft_sim::schedule::strike::{Demand, Hanging, LogBytes, Moment, Oddity, Strike, Tuning};
};
const _: () = {
    use raft_sim::schedule::swarm::{
        PROFILES, Profile, UnknownProfile, plan, plan_with, profile, schedule,
    };
};
const _: () = {
    use raft_sim::story::{
        Detail, Failure, Step, Window, closely, event, explain, explain_in_columns, ms, of_failure,
        one_event, steps, story, tell, verdict, windows,
    };
};
const _: () = {
    use raft_sim::story::cluster::{Cluster, NodeNow, Origin, notes};
};
const _: () = {
    use raft_sim::story::lines::{WIDTH, wrapped};
};
const _: () = {
    use raft_sim::story::rules::{Rule, rule_of};
};
const _: () = {
    use raft_sim::story::words::{
        call, count, entries, evidence, fault, listed, message, nodes, operation, printable, reply,
        time,
    };
};
const _: () = {
    use raft_sim::system::System;
};
const _: () = {
    use raft_sim::trace::{digest, keep};
};
const _: () = {
    use raft_sim::trace::diff::{Divergence, first_divergence, lines_divergence};
};
const _: () = {
    use raft_sim::trace::document::{
        PLAN_VERSION, PlanFile, read_plan, read_schedule, schedule_hash, schedule_value,
        write_plan, write_schedule,
    };
};
const _: () = {
    use raft_sim::trace::error::{Problem, ReadError};
};
const _: () = {
    use raft_sim::trace::read::read_trace;
};
const _: () = {
    use raft_sim::trace::record::{
        Footer, Header, Line, Scope, SystemName, TRACE_VERSION, Trace, hex, unhex,
    };
};
const _: () = {
    use raft_sim::trace::write::{push_line, write_trace};
};
const _: () = {
    use raft_sim::units::{Chance, Ns, time};
};
const _: () = {
    use raft_sim::workload::kv::{Call, Command, Machine, Reply};
};
const _: () = {
    use raft_sim::workload::reads::{Level, ReadHow, Wanted};
};
const _: () = {
    use raft_sim::workload::terms::{Offered, Terms};
};
const _: () = {
    use raft_sim::world::run;
};
