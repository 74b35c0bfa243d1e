//! Takes the command line and the probes of `deploy/statefulset.yaml` through the life of a cluster.
//!
//! Each pod is a process. Only the addresses and the mounts are replaced, by ports on loopback and by
//! temporary directories.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    net::{TcpListener, TcpStream},
    path::PathBuf,
    process::{Child, Command},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use raft_core::rsm::machines::{Kv, KvAnswer, KvCommand, KvQuery};
use raft_json::Value;
use raft_runtime::{ClientConfig, Handle, transport::Tls};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::{Exit, KV, TIMEOUT, result_of, service::get, wait_for};

const MANIFEST: &str = include_str!("../../deploy/statefulset.yaml");
const ALERTS: &str = include_str!("../../deploy/alerts.yml");
const PODS: usize = 5;
const PORTS: [&str; 3] = ["7001", "8001", "9001"];
const WRITES_MAX: u64 = 50_000;

/// Returns the trimmed lines of the manifest that follow `title`.
fn lines_after(title: &str) -> impl Iterator<Item = &'static str> {
    MANIFEST.lines().map(str::trim).skip_while(move |line| *line != title).skip(1)
}

struct StatefulSet {
    dir: TempDir,
    /// The address of each port of each pod.
    addresses: Vec<BTreeMap<&'static str, String>>,
    next_port: u16,
    pods: BTreeMap<usize, Child>,
    lock: Option<Child>,
}

impl StatefulSet {
    fn new() -> Self {
        let mut set = Self {
            dir: tempfile::tempdir().unwrap(),
            addresses: vec![BTreeMap::new(); PODS],
            // Below the ports that the system gives to other tests while a pod is down.
            next_port: 10_000 + (std::process::id() % 100) as u16 * 100,
            pods: BTreeMap::new(),
            lock: None,
        };
        for pod in 0..PODS {
            set.give_addresses(pod);
            set.issue_certificate(pod);
        }
        set
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn give_addresses(&mut self, pod: usize) {
        for port in PORTS {
            let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
            let free = (self.next_port..u16::MAX).find(is_free).unwrap();
            self.next_port = free + 1;
            self.addresses[pod].insert(port, format!("127.0.0.1:{free}"));
        }
    }

    fn issue_certificate(&self, pod: usize) {
        let id = (pod + 1).to_string();
        let issued = self.path(&format!("certs/n{id}.pem"));
        let mut command = Command::new(KV);
        command.args(["certs", "certs", &id]).args(issued.exists().then_some("--renew"));

        assert!(command.current_dir(&self.dir).output().unwrap().status.success());
        fs::create_dir_all(self.path("secret")).unwrap();
        fs::copy(issued, self.path(&format!("secret/kv-{pod}.pem"))).unwrap();
    }

    /// Copies the one file of the secret that the manifest mounts, as the kubelet does at a pod's start.
    fn mount_secret(&self, pod: usize) {
        let mount: BTreeMap<_, _> =
            lines_after("- name: certs").map_while(|line| line.split_once(": ")).collect();
        let key = mount["subPathExpr"].replace("$(POD)", &format!("kv-{pod}"));
        let target = self.path(&mount["mountPath"].replace("/etc/kv", &format!("etc-{pod}")));

        fs::create_dir_all(target.parent().unwrap()).unwrap();
        fs::copy(self.path("secret").join(key), target).unwrap();
    }

    fn arguments(&self, pod: usize) -> Vec<String> {
        let expand = |argument: &str| {
            let mut text = argument.replace("$(POD)", &format!("kv-{pod}"));
            for (peer, addresses) in self.addresses.iter().enumerate() {
                let name = format!("kv-{peer}.kv-peers.$(NAMESPACE).svc:7001");
                text = text.replace(&name, &addresses["7001"]);
            }
            for (port, address) in &self.addresses[pod] {
                text = text.replace(&format!("0.0.0.0:{port}"), address);
            }
            text.replace("/var/lib/kv", &format!("volume-{pod}"))
                .replace("/etc/kv", &format!("etc-{pod}"))
        };
        lines_after("args:").map_while(|line| line.strip_prefix("- ")).map(expand).collect()
    }

    fn start(&mut self, pod: usize) {
        self.mount_secret(pod);
        let log = File::options().append(true).create(true).open(self.path(&format!("log-{pod}")));
        let mut command = Command::new(KV);
        command.args(self.arguments(pod)).current_dir(&self.dir).stderr(log.unwrap());

        self.pods.insert(pod, command.spawn().unwrap());
        wait_for("the start", || self.passes(pod, "startupProbe:"));
    }

    fn stop(&mut self, pod: usize, signal: Signal) {
        let mut child = self.pods.remove(&pod).unwrap();
        kill_process(Pid::from_child(&child), signal).unwrap();
        assert_eq!(child.wait().unwrap().success(), signal == Signal::TERM);
    }

    fn passes(&self, pod: usize, probe: &str) -> bool {
        let request = lines_after(probe).next().unwrap().strip_prefix("httpGet: {path: ").unwrap();
        let (path, port) = request.trim_end_matches('}').split_once(", port: ").unwrap();
        get(&self.addresses[pod][port], path).is_some()
    }

    fn await_readiness(&self) {
        for &pod in self.pods.keys() {
            wait_for("readiness", || self.passes(pod, "readinessProbe:"));
            assert!(self.passes(pod, "livenessProbe:"));
        }
    }

    fn scale_to(&mut self, replicas: usize) {
        (self.pods.len()..replicas).for_each(|pod| self.start(pod));
        for pod in (replicas..self.pods.len()).rev() {
            self.stop(pod, Signal::TERM);
            let removal = ["member", "remove", &(pod + 1).to_string()];
            wait_for("the removal", || matches!(self.kv(&removal).code, 0 | 1));
        }

        self.await_readiness();
        let voters: String = (1..=replicas).map(|id| format!("n{id} voter\n")).collect();
        assert_eq!(self.kv(&["members"]), Exit::new(0, voters));
    }

    fn servers(&self) -> Vec<&str> {
        self.pods.keys().map(|pod| self.addresses[*pod]["7001"].as_str()).collect()
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(KV);
        command.args(["--servers", &self.servers().join(","), "--certs", "certs/admin.pem"]);
        command.args(arguments).current_dir(&self.dir);
        command
    }

    fn kv(&self, arguments: &[&str]) -> Exit {
        result_of(&self.command(arguments).output().unwrap())
    }

    fn connect(&self) -> Handle<Kv> {
        let tls = Tls::from_file(self.path("certs/client.pem")).unwrap();
        let config = ClientConfig::new(self.servers()).cluster("kv").transport(tls);
        raft_runtime::connect_with(config.call_timeout(TIMEOUT)).unwrap()
    }

    fn logs(&self) -> String {
        (0..PODS).flat_map(|pod| fs::read_to_string(self.path(&format!("log-{pod}")))).collect()
    }
}

impl Drop for StatefulSet {
    fn drop(&mut self) {
        for child in self.pods.values_mut().chain(&mut self.lock) {
            let _may_have_exited = child.kill().and_then(|()| child.wait());
        }
        if thread::panicking() {
            eprintln!("{}", self.logs());
        }
    }
}

/// A client that writes the keys 0, 1, 2 and so on, and fails if any write does.
struct Load {
    acknowledged: Arc<AtomicU64>,
    must_stop: Arc<AtomicBool>,
    writer: JoinHandle<()>,
}

impl Load {
    fn start(kv: Handle<Kv>) -> Self {
        let acknowledged = Arc::<AtomicU64>::default();
        let must_stop = Arc::<AtomicBool>::default();

        let count = Arc::clone(&acknowledged);
        let stop = Arc::clone(&must_stop);
        let writer = thread::spawn(move || {
            for key in (0..WRITES_MAX).take_while(|_| !stop.load(SeqCst)) {
                kv.write(KvCommand::put(key.to_string(), "x")).wait().unwrap();
                count.store(key + 1, SeqCst);
                thread::sleep(Duration::from_millis(10));
            }
        });
        Self { acknowledged, must_stop, writer }
    }

    fn await_progress(&self) {
        let before = self.acknowledged.load(SeqCst);
        wait_for("further writes", || self.acknowledged.load(SeqCst) > before + 10);
    }

    fn finish(self) -> u64 {
        self.must_stop.store(true, SeqCst);
        self.writer.join().unwrap();
        self.acknowledged.load(SeqCst)
    }
}

#[test]
fn no_step_in_the_life_of_the_stateful_set_loses_a_write_or_a_lock() {
    let mut set = StatefulSet::new();
    start_without_a_cluster(&mut set);
    assert_eq!(init_in_first_pod(&set).code, 0);
    set.scale_to(3);
    assert_eq!(init_in_first_pod(&set).code, 1);
    let load = Load::start(set.connect());
    set.lock = Some(set.command(&["lock", "job", "--", "sleep", "600"]).spawn().unwrap());
    wait_for("the lock", || set.kv(&["get", "lock/job"]).code == 0);
    wait_for("the first quota", || set.kv(&["quota"]).text.contains("536870912"));
    set.kv(&["quota", "1Gi"]).assert_success();

    restart_in_turn(&mut set);
    assert_service(&mut set, &load);

    replace_volume_of_leader(&mut set);
    assert_service(&mut set, &load);

    for replicas in [5, 3] {
        set.scale_to(replicas);
        assert_service(&mut set, &load);
    }

    // One pod returns with its old volume, and one without.
    fs::remove_dir_all(set.path("volume-4")).unwrap();
    (3..PODS).for_each(|pod| set.issue_certificate(pod));
    set.scale_to(5);
    assert_service(&mut set, &load);

    // All pods get new addresses, first in turn and then together.
    for pod in 0..PODS {
        set.stop(pod, Signal::TERM);
        set.give_addresses(pod);
        set.start(pod);
        assert_service(&mut set, &load);
    }
    let acknowledged = load.finish();
    for pod in 0..PODS {
        set.stop(pod, Signal::KILL);
        set.give_addresses(pod);
    }
    set.scale_to(5);

    assert_each_key_is_written_once(&set, acknowledged);
    assert!(set.kv(&["quota"]).text.contains("1073741824"));
    assert_monitoring_works(&set);

    for pod in 0..PODS {
        set.stop(pod, Signal::KILL);
        fs::remove_dir_all(set.path(&format!("volume-{pod}"))).unwrap();
        fs::remove_file(set.path(&format!("log-{pod}"))).unwrap();
    }
    start_without_a_cluster(&mut set);
}

/// Starts the initial pods on empty volumes, and checks that they wait for the operator.
fn start_without_a_cluster(set: &mut StatefulSet) {
    (0..3).for_each(|pod| set.start(pod));
    wait_for("the advice", || set.logs().contains("run the command `init` once"));
    assert!((0..3).all(|pod| !set.passes(pod, "readinessProbe:")));
}

/// Runs `kv init` with only the address and the identity of pod 0.
fn init_in_first_pod(set: &StatefulSet) -> Exit {
    let mut command = Command::new(KV);
    command.args(["init", "--servers", &set.addresses[0]["7001"], "--certs", "etc-0/node.pem"]);
    result_of(&command.current_dir(&set.dir).output().unwrap())
}

/// Performs a rolling restart of three pods, which only the probes pace.
fn restart_in_turn(set: &mut StatefulSet) {
    for pod in (0..3).rev() {
        set.stop(pod, Signal::TERM);
        set.start(pod);
        set.await_readiness();
    }
}

/// Makes pod 0 the leader, kills it, and starts it again with an empty volume.
fn replace_volume_of_leader(set: &mut StatefulSet) {
    wait_for("the transfer", || set.kv(&["transfer", "1"]).code == 0);
    set.stop(0, Signal::KILL);
    fs::remove_dir_all(set.path("volume-0")).unwrap();
    set.start(0);
}

/// Checks that all pods become ready, that writes continue, and that the lock is still held.
#[track_caller]
fn assert_service(set: &mut StatefulSet, load: &Load) {
    set.await_readiness();
    load.await_progress();
    set.kv(&["get", "lock/job"]).assert_success();
    assert!(set.lock.as_mut().unwrap().try_wait().unwrap().is_none(), "the lock is lost");
}

fn assert_each_key_is_written_once(set: &StatefulSet, keys: u64) {
    let kv = set.connect();
    for key in 0..keys {
        let found = kv.read(KvQuery::get(key.to_string())).wait().unwrap();
        assert!(matches!(found, KvAnswer::Item(Some(item)) if item.version == 1), "key {key}");
    }
}

fn assert_monitoring_works(set: &StatefulSet) {
    for line in set.logs().lines() {
        assert!(raft_json::from_str::<Value>(line).unwrap()["message"].is_string(), "{line}");
    }

    let _idle: Vec<_> = (0..40).map(|_| TcpStream::connect(&set.addresses[0]["9001"])).collect();
    assert!(set.passes(0, "livenessProbe:"));

    let pages: String =
        set.addresses.iter().flat_map(|ports| get(&ports["9001"], "/metrics")).collect();
    let words = ALERTS.split(|c: char| !c.is_ascii_alphabetic() && c != '_');
    for metric in words.filter(|word| word.starts_with("kv_") && !word.starts_with("kv_quota")) {
        assert!(pages.contains(&format!("\n{metric}")), "an alert needs {metric}");
    }
}
