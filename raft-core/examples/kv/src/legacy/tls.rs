//! Who is who: certificates for servers and clients, and connections that ask for them.
//!
//! A cluster has an authority of its own, which `kv certs` makes. Whoever has a certificate of it is a
//! client; node 1 is who has one for the name `n1.kv`. Each identity is one file, with its certificate, the
//! authority's and its key.

use std::{
    fs,
    io::{self, Read, Write},
    net::TcpStream,
    os::unix::fs::OpenOptionsExt,
    path::Path,
    process::ExitCode,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Instant,
};

use raft_core::NodeId;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use rustls::{
    ClientConfig, ClientConnection, Connection, RootCertStore, ServerConfig, ServerConnection,
    client::verify_server_name,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
    server::{ParsedCertificate, WebPkiClientVerifier},
};

use crate::{commands::Trouble, connection::FRAME_TIME};

/// Any server, for clients that do not know yet which one they call.
const SERVER: &str = "server.kv";
const RECORD_BYTES: usize = 16 << 10;

/// What this process shows, and whom it believes.
#[derive(Clone, Debug)]
pub struct Identity {
    own: CertificateDer<'static>,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

impl Identity {
    /// Reads a file that `kv certs` made.
    pub fn read(path: &Path) -> Result<Self, Trouble> {
        let explain = |why: String| format!("{}: {why}; make it with `kv certs`", path.display());
        let file = fs::read(path).map_err(|error| explain(error.to_string()))?;
        let chain = CertificateDer::pem_slice_iter(&file).collect::<Result<Vec<_>, _>>();
        let chain = chain.map_err(|error| explain(error.to_string()))?;
        let key =
            PrivateKeyDer::from_pem_slice(&file).map_err(|error| explain(error.to_string()))?;
        let mut roots = RootCertStore::empty();
        roots.add(chain.last().ok_or_else(|| explain("no certificate".into()))?.clone())?;
        let (roots, own) = (Arc::new(roots), chain[..1].to_vec());
        let shown = own[0].clone();
        #[allow(
            deprecated,
            reason = "the other provider compiles for minutes, to resist machines to come"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier.build()?)
            .with_single_cert(own.clone(), key.clone_key())?;
        server.send_tls13_tickets = 0; // connections last long
        let client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(own, key)?;
        Ok(Self { own: shown, client: Arc::new(client), server: Arc::new(server) })
    }

    /// Whether others take its owner for this node.
    #[must_use]
    pub fn is_of(&self, node: NodeId) -> bool {
        is_named(&self.own, node)
    }
}

/// A socket, and what keeps it to ourselves. One thread reads and another writes.
pub struct Channel {
    /// The socket, for its options and its end.
    pub socket: Arc<TcpStream>,
    tls: Option<Mutex<Connection>>,
    /// What is written by one call is not parted by another, and records leave in their order.
    sending: Mutex<()>,
}

impl Channel {
    /// Calls a node, or any server.
    pub fn call(
        socket: Arc<TcpStream>,
        identity: Option<&Identity>,
        node: Option<NodeId>,
    ) -> io::Result<Self> {
        let Some(identity) = identity else { return Ok(Self::plain(socket)) };
        let name = node.map_or_else(|| SERVER.into(), name_of);
        let name = ServerName::try_from(name).map_err(io::Error::other)?;
        let tls = ClientConnection::new(Arc::clone(&identity.client), name);
        Self::greet(socket, tls.map_err(io::Error::other)?.into())
    }

    /// Answers a call.
    pub fn answer(socket: Arc<TcpStream>, identity: Option<&Identity>) -> io::Result<Self> {
        let Some(identity) = identity else { return Ok(Self::plain(socket)) };
        let tls = ServerConnection::new(Arc::clone(&identity.server)).map_err(io::Error::other)?;
        Self::greet(socket, tls.into())
    }

    const fn plain(socket: Arc<TcpStream>) -> Self {
        Self { socket, tls: None, sending: Mutex::new(()) }
    }

    fn greet(socket: Arc<TcpStream>, mut tls: Connection) -> io::Result<Self> {
        let mut stream = &*socket;
        let until = Instant::now() + FRAME_TIME;
        while tls.is_handshaking() || tls.wants_write() {
            if tls.wants_write() {
                tls.write_tls(&mut stream)?;
            } else if Instant::now() > until {
                return Err(io::ErrorKind::TimedOut.into());
            } else if tls.read_tls(&mut stream)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            } else if let Err(error) = tls.process_new_packets() {
                let _why = tls.write_tls(&mut stream);
                return Err(stranger(error));
            }
        }
        Ok(Self { socket, tls: Some(Mutex::new(tls)), sending: Mutex::new(()) })
    }

    /// Whether the other side is this node. Without certificates it is believed.
    pub fn is(&self, node: NodeId) -> bool {
        let Some(tls) = &self.tls else { return true };
        let tls = lock(tls);
        let Some([own, ..]) = tls.peer_certificates() else { return false };
        is_named(own, node)
    }

    /// Reads what has come; 0 bytes at the end.
    pub fn read(&self, out: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &self.tls else { return (&*self.socket).read(out) };
        loop {
            match lock(tls).reader().read(out) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return read,
            }
            // Nobody else may wait while this one does.
            let mut sealed = [0; RECORD_BYTES / 2];
            let read = (&*self.socket).read(&mut sealed)?;
            if read == 0 {
                return Ok(0);
            }
            let mut rest = &sealed[..read];
            while !rest.is_empty() {
                let mut tls = lock(tls);
                tls.read_tls(&mut rest)?;
                tls.process_new_packets().map_err(stranger)?;
            }
        }
    }

    /// Writes all of it.
    pub fn write_all(&self, bytes: &[u8]) -> io::Result<()> {
        let _turn = lock(&self.sending);
        let Some(tls) = &self.tls else { return (&*self.socket).write_all(bytes) };
        let mut sealed = Vec::with_capacity(bytes.len() + RECORD_BYTES);
        for piece in bytes.chunks(RECORD_BYTES) {
            let mut tls = lock(tls);
            tls.writer().write_all(piece)?;
            while tls.wants_write() {
                tls.write_tls(&mut sealed)?;
            }
        }
        (&*self.socket).write_all(&sealed)
    }
}

fn stranger(error: rustls::Error) -> io::Error {
    let why = format!("certificates do not fit, see --certs: {error}");
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn is_named(certificate: &CertificateDer<'_>, node: NodeId) -> bool {
    let Ok(name) = ServerName::try_from(name_of(node)) else { return false };
    ParsedCertificate::try_from(certificate)
        .is_ok_and(|parsed| verify_server_name(&parsed, &name).is_ok())
}

fn name_of(node: NodeId) -> String {
    format!("n{}.kv", node.0)
}

/// Makes identities: the cluster's authority if there is none yet, one for clients, and one for each of
/// these nodes.
pub fn make(dir: &Path, nodes: &[u64]) -> Result<ExitCode, Trouble> {
    fs::create_dir_all(dir)?;
    let mut authority = CertificateParams::new(Vec::new())?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    authority.distinguished_name.push(DnType::CommonName, "kv cluster");
    let path = dir.join("authority.pem");
    if !path.exists() {
        let key = KeyPair::generate()?;
        write(&path, &[authority.self_signed(&key)?.pem(), key.serialize_pem()])?;
    }
    let file = fs::read_to_string(&path)?;
    let (certificate, key) = file.split_at(file.find("-----BEGIN PRIVATE").ok_or("no key in it")?);
    let issuer = Issuer::new(authority, KeyPair::from_pem(key)?);
    let nodes = nodes.iter().map(|node| (format!("n{node}.pem"), name_of(NodeId(*node))));
    let client = ("client.pem".to_owned(), "client.kv".to_owned());
    for (file, name) in nodes.chain([client]) {
        let path = dir.join(&file);
        if path.exists() {
            println!("{} is there already", path.display());
            continue;
        }
        let is_node = name != "client.kv";
        let names = if is_node { vec![name, SERVER.into()] } else { vec![name] };
        let key = KeyPair::generate()?;
        let own = CertificateParams::new(names)?.signed_by(&key, &issuer)?;
        write(&path, &[own.pem(), certificate.into(), key.serialize_pem()])?;
        println!("{}", path.display());
    }
    println!("keep {} to yourself: whoever has it can make more", path.display());
    Ok(ExitCode::SUCCESS)
}

/// Only the owner may read a key.
fn write(path: &Path, parts: &[String]) -> io::Result<()> {
    let mut options = fs::OpenOptions::new();
    options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?
        .write_all(parts.concat().as_bytes())
}
