//! Identity files, and servers that use them.

use std::{fs, io::Read, net::TcpStream, path::Path, time::Duration};

use raft_core::NodeId;
use raft_runtime::{
    ClientConfig, Config, Handle, Identity, connect_with, start,
    transport::{InProcess, Tls, Transport, create_certificates},
};
use tempfile::TempDir;
use tokio::io::AsyncReadExt;

use super::{Queue, enqueue, start_error};
use crate::harness::single;

const YEAR: Duration = Duration::from_hours(365 * 24);

fn certificates() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    assert_eq!(create_certificates(&directory, [1, 2], YEAR).unwrap().len(), 6);
    directory
}

fn tls(directory: &TempDir, name: &str) -> Tls {
    Tls::from_file(directory.path().join(name)).unwrap()
}

fn sections<const N: usize>(path: &Path) -> [String; N] {
    let text = fs::read_to_string(path).unwrap();
    let sections = text.split("-----BEGIN").skip(1).map(|rest| format!("-----BEGIN{rest}"));
    sections.collect::<Vec<_>>().try_into().unwrap()
}

#[test]
fn an_identity_is_read_in_any_layout() {
    let [own, authority, key] = sections(&certificates().path().join("n2.pem"));
    for pem in [
        format!("{authority}{own}{key}"),
        format!("{key}{authority}{own}{own}"),
        format!("\u{feff}{own}\u{feff}{authority}\u{feff}{key}"),
        format!("{own}{authority}{key}").replace('\n', "\r\n"),
        format!("subject=n2\n{}{}{}", own.trim(), key.trim(), authority.trim()),
        format!("{own}{authority}{key}").replace('\n', " \n  "),
        format!("# from -----BEGIN on\n{own}\n\n{authority}# the key\n{key}").replace('\n', "\r"),
    ] {
        assert_eq!(Tls::from_pem(&pem).unwrap().identity(), Identity::Node(NodeId(2)));
    }
}

#[test]
fn an_identity_is_read_from_separate_files() {
    let directory = certificates();
    let path = |name| directory.path().join(name).to_str().unwrap().to_owned();
    let [own, _, key] = sections(path("n2.pem").as_ref());
    let utf16 = format!("\u{feff}{own}");
    fs::write(path("crt"), utf16.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
        .unwrap();
    fs::write(path("key"), key.trim()).unwrap();

    for files in [["key", "crt", "ca.pem"], ["authority.pem", "crt", "key"]] {
        let tls = Tls::from_file(files.map(path).join(",")).unwrap();
        assert_eq!(tls.identity(), Identity::Node(NodeId(2)));
    }
}

#[test]
fn an_incomplete_identity_is_explained() {
    let [own, authority, key] = sections(&certificates().path().join("n1.pem"));
    let [_, other_authority, other_key] = sections(&certificates().path().join("n1.pem"));
    for (pem, expected) in [
        (format!("{own}{authority}"), "no unencrypted private key"),
        (format!("{own}{key}"), "no certificate of an authority"),
        (format!("{own}{authority}{other_key}"), "none of its certificates belongs"),
        (format!("{own}{other_authority}{key}"), "not signed by a trusted authority"),
    ] {
        let message = Tls::from_pem(pem).unwrap_err().to_string();
        assert!(message.contains(expected), "{message}");
    }
    assert!(Tls::from_file("missing.pem").unwrap_err().to_string().contains("missing.pem"));
}

#[test]
fn more_identities_need_the_same_authority() {
    let directory = certificates();
    let path = directory.path().join("authority.pem");
    let [certificate, key] = sections(&path);
    fs::remove_file(&path).unwrap();
    let error = create_certificates(&directory, [3], YEAR).unwrap_err();
    assert!(error.to_string().contains("put that file back"), "{error}");

    fs::write(&path, format!("{key}{certificate}")).unwrap();
    let created = create_certificates(&directory, [1, 3], YEAR).unwrap();
    assert_eq!(created, [directory.path().join("n3.pem")]);
    assert_eq!(sections::<3>(&created[0])[1], certificate);
}

#[test]
fn a_server_needs_its_own_certificate() {
    let directory = certificates();
    for name in ["n2.pem", "client.pem"] {
        let message = start_error(single().transport(tls(&directory, name)));
        assert!(message.contains("not that of n1"), "{message}");
    }
}

#[test]
fn only_clients_of_the_same_authority_are_served() {
    let ours = certificates();
    let theirs = certificates();
    let server = start(single().transport(tls(&ours, "n1.pem")), Queue::default()).unwrap();
    let client = |directory| -> Handle<Queue> {
        let config = ClientConfig::new(server.address()).transport(tls(directory, "client.pem"));
        connect_with(config).unwrap()
    };

    client(&ours).write(enqueue(&"x".repeat(300_000))).wait().unwrap();
    let error = client(&theirs).connected().wait().unwrap_err();
    assert!(error.to_string().contains("same authority"), "{error}");
    let plain: Handle<Queue> = raft_runtime::connect(server.address()).unwrap();
    assert!(plain.connected().wait().is_err());
    assert_eq!(server.read(()).wait().unwrap(), 1);
}

#[test]
fn a_handshake_that_stalls_is_closed() {
    let config = single().transport(tls(&certificates(), "n1.pem"));
    let config = config.handshake_timeout(Duration::from_millis(20));
    let server = start(config, Queue::default()).unwrap();

    let mut silent = TcpStream::connect(server.address().unwrap()).unwrap();
    silent.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    assert_eq!(silent.read(&mut [0]).unwrap(), 0);
}

#[test]
fn stalled_handshakes_make_room_at_the_limit() {
    let directory = certificates();
    let network = InProcess::new();
    let hour = Duration::from_hours(1);
    let config = Config::new().in_memory().listener(network.listen("127.0.0.1:1").unwrap());
    let config = config.transport(tls(&directory, "n1.pem")).handshake_timeout(hour);
    let _server = start(config.clients_max(1), Queue::default()).unwrap();

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let connect_and_wait = async {
        let mut silent = Vec::new();
        // A server accepts at most 1,024 connections beyond its clients.
        for _ in 0..1_030 {
            silent.push(network.connect("127.0.0.1:1", None).await.unwrap());
        }
        tokio::time::timeout(Duration::from_secs(60), silent[0].stream.read(&mut [0])).await
    };
    assert_eq!(runtime.block_on(connect_and_wait).unwrap().unwrap(), 0);
}

/// The files in `testdata/certificates` are from `kv certs` of commit 98c95a2, and protect nothing.
#[test]
fn an_earlier_authority_and_its_identities_keep_working() {
    let earlier = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/certificates");
    let directory = tempfile::tempdir().unwrap();
    for name in ["authority.pem", "n1.pem"] {
        fs::copy(earlier.join(name), directory.path().join(name)).unwrap();
    }
    assert_eq!(create_certificates(&directory, [1], YEAR).unwrap().len(), 3);

    let server = start(single().transport(tls(&directory, "n1.pem")), Queue::default()).unwrap();
    for (name, is_admin) in [("client.pem", false), ("n1.pem", true)] {
        let config = ClientConfig::new(server.address()).transport(tls(&directory, name));
        let client = connect_with::<Queue>(config).unwrap();
        client.write(enqueue("a")).wait().unwrap();
        assert_eq!(client.admin().backup_to(Vec::new()).wait().is_ok(), is_admin);
    }
}

#[test]
fn the_certificate_of_a_node_must_be_able_to_serve() {
    use rcgen::{
        BasicConstraints, CertificateParams, CertifiedIssuer, DnType,
        ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth},
        IsCa, KeyPair,
    };

    let mut authority = CertificateParams::default();
    authority.distinguished_name.push(DnType::CommonName, "authority");
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();

    for (names, usages, problem) in [
        ("n1.kv server.kv", vec![ClientAuth, ServerAuth], None),
        ("n1.kv server.kv", vec![], None),
        ("client.role.kv", vec![ClientAuth], None),
        ("n1.kv server.kv", vec![ClientAuth], Some("serverAuth")),
        ("n1.kv", vec![ClientAuth, ServerAuth], Some("lacks the name server.kv")),
    ] {
        let names: Vec<_> = names.split(' ').map(String::from).collect();
        let mut own = CertificateParams::new(names).unwrap();
        own.extended_key_usages = usages;
        let key = KeyPair::generate().unwrap();
        let own = own.signed_by(&key, &authority).unwrap();

        match (Tls::from_pem(own.pem() + &key.serialize_pem() + &authority.pem()), problem) {
            (Ok(_), None) => {}
            (Err(error), Some(problem)) if error.to_string().contains(problem) => {}
            unexpected => panic!("{unexpected:?}"),
        }
    }
}
