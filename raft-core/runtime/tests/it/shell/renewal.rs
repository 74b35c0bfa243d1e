//! Certificates that change while their server runs.

use std::{
    fs,
    time::{Duration, SystemTime},
};

use raft_runtime::{
    ClientConfig, Handle, connect_with, start,
    transport::{Certificates, Tls, Transport},
};

use super::{Queue, enqueue, sample};
use crate::harness::{single, wait_until};

const DAY: Duration = Duration::from_hours(24);

fn days_left(tls: &Tls) -> u64 {
    let left = tls.expires_at().unwrap().duration_since(SystemTime::now()).unwrap();
    left.as_secs().div_ceil(DAY.as_secs())
}

#[test]
fn a_renewed_certificate_is_reloaded_and_a_bad_one_is_not() {
    let directory = tempfile::tempdir().unwrap();
    let ours = directory.path().join("ours");
    let theirs = directory.path().join("theirs");
    Certificates::new(&ours).valid_for(2 * DAY).create([1, 2]).unwrap();
    Certificates::new(&theirs).create([1]).unwrap();

    let text = |path| fs::read_to_string(path).unwrap();
    let good = text(ours.join("n1.pem"));
    let bad = [good[..900].to_owned(), text(ours.join("n2.pem")), text(theirs.join("n1.pem"))];
    let rejected = [0, 1, 2].map(|number| {
        let path = directory.path().join(number.to_string());
        fs::write(&path, &good).unwrap();
        let tls = Tls::from_file(&path).unwrap();
        fs::write(&path, &bad[number]).unwrap();
        (tls.server_config(), tls)
    });

    let tls = Tls::from_file(ours.join("n1.pem")).unwrap();
    let server = start(single().transport(tls.clone()), Queue::default()).unwrap();
    for days in [3, 4] {
        let written = Certificates::new(&ours).valid_for(days * DAY).renew().create([1]).unwrap();
        assert_eq!(written, [ours.join("n1.pem")]);
        wait_until("the file is reloaded", || days_left(&tls) == u64::from(days));
    }

    let expiry = tls.expires_at().unwrap().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    wait_until("the metric follows", || {
        let page = server.metrics().wait().unwrap();
        sample(&page, "raft_certificate_expiry_timestamp_seconds") == Some(expiry.as_secs())
    });
    for (config, tls) in rejected {
        assert!(std::sync::Arc::ptr_eq(&config, &tls.server_config()));
    }
}

#[test]
fn a_rotation_of_the_authority_locks_out_open_connections() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    Certificates::new(path("old")).create([1]).unwrap();
    Certificates::new(path("new")).create([1]).unwrap();
    let join = |names: &[&str]| {
        names.iter().map(|name| fs::read_to_string(path(name)).unwrap()).collect::<String>()
    };

    fs::write(path("live"), join(&["old/n1.pem", "new/ca.pem"])).unwrap();
    let tls = Tls::from_file(path("live")).unwrap();
    let server = start(single().transport(tls.clone()), Queue::default()).unwrap();
    let [old, new]: [Handle<Queue>; 2] =
        [["old/client.pem", "new/ca.pem"], ["new/client.pem", "old/ca.pem"]]
            .map(|files| Tls::from_pem(join(&files)).unwrap())
            .map(|tls| connect_with(ClientConfig::new(server.address()).transport(tls)).unwrap());

    for files in [&["new/n1.pem", "old/ca.pem"][..], &["new/n1.pem"]] {
        old.write(enqueue("a")).wait().unwrap();
        new.write(enqueue("a")).wait().unwrap();
        let before = tls.server_config();
        fs::write(path("live"), join(files)).unwrap();
        wait_until("the file is reloaded", || {
            !std::sync::Arc::ptr_eq(&before, &tls.server_config())
        });
    }

    assert!(old.read(()).timeout(Duration::from_millis(300)).wait().is_err());
    assert_eq!(new.read(()).wait().unwrap(), 4);
}

#[test]
fn a_renewal_keeps_the_hosts_and_a_host_cannot_name_a_node() {
    use tokio_rustls::rustls::pki_types::{CertificateDer, pem::PemObject};

    let directory = tempfile::tempdir().unwrap();
    let certificates = || Certificates::new(directory.path());
    for host in ["n2.kv", "N2.KV", "*.kv", "n2.kv.", "a:7001", ""] {
        assert!(certificates().hosts([host]).create([1]).is_err(), "{host}");
    }

    certificates().hosts(["a.example", "192.0.2.1"]).create([1]).unwrap();
    assert_eq!(certificates().renew().create([]).unwrap().len(), 3);
    let own = CertificateDer::from_pem_file(directory.path().join("n1.pem")).unwrap();
    let own = webpki::EndEntityCert::try_from(&own).unwrap();
    for host in ["a.example", "192.0.2.1", "localhost", "127.0.0.1", "::1"] {
        own.verify_is_valid_for_subject_name(&host.try_into().unwrap()).unwrap();
    }
}
