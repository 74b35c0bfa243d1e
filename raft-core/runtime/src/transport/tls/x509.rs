//! Reads the names and dates of a certificate. Nothing here verifies it.

use std::{net::IpAddr, time::Duration};

use raft_core::NodeId;
use tokio_rustls::rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;
use x509_parser::{extensions::GeneralName, parse_x509_certificate, time::ASN1Time};

use crate::{Access, Identity};

/// The suffix of all names that have a meaning for the runtime.
pub(super) const DOMAIN: &str = ".kv";
/// The name that all nodes have, for clients that do not know which node they are calling.
pub(super) const SERVER_NAME: &str = "server.kv";
/// The name that forbids administration.
pub(super) const CLIENT_ROLE: &str = "client.role.kv";
/// The name that ties a certificate to the membership of its node. A further label in front gives
/// the time of issue in milliseconds since 1970; the default is the start of the validity.
pub(super) const NODE_ROLE: &str = "node.role.kv";

pub(super) fn name_of(node: NodeId) -> String {
    format!("n{}{DOMAIN}", node.0)
}

/// Returns who the holder of a verified certificate is, and what the holder may do. The names come from
/// the parser that has verified the certificate, so that no other parser can read them differently.
pub(super) fn holder(certificate: &CertificateDer<'_>) -> (Identity, Access) {
    let parsed = EndEntityCert::try_from(certificate);
    let names = parsed.iter().flat_map(|parsed| parsed.valid_dns_names());
    let names: Vec<_> = names.map(str::to_ascii_lowercase).collect();
    if names.iter().any(|name| name == CLIENT_ROLE) {
        return (Identity::Client, Access::Client);
    }

    let node_of = |name: &String| {
        let node = NodeId(name.get(1..)?.split_once('.')?.0.parse().ok()?);
        (*name == name_of(node)).then_some(node)
    };
    let Some(node) = names.iter().find_map(node_of) else {
        return (Identity::Client, Access::Full);
    };

    let role = names.iter().find_map(|name| name.strip_suffix(NODE_ROLE));
    let access = role.map_or(Access::Full, |label| {
        let stated = label.trim_end_matches('.').parse().ok();
        let start = || validity(certificate).map_or(0, |(start, _)| start.as_millis() as u64);
        Access::Member { issued_unix_ms: stated.unwrap_or_else(start) }
    });
    (Identity::Node(node), access)
}

pub(super) fn is_self_issued(certificate: &CertificateDer<'_>) -> bool {
    is_issued_by(certificate, certificate)
}

/// Compares only names, which two authorities may share.
pub(super) fn is_issued_by(certificate: &CertificateDer<'_>, issuer: &CertificateDer<'_>) -> bool {
    let both = EndEntityCert::try_from(certificate).ok().zip(EndEntityCert::try_from(issuer).ok());
    both.is_some_and(|(certificate, issuer)| certificate.issuer() == issuer.subject())
}

/// Returns the end of the validity as a time since 1970.
pub(super) fn expiry(certificate: &[u8]) -> Option<Duration> {
    validity(certificate).map(|(_, end)| end)
}

fn validity(certificate: &[u8]) -> Option<(Duration, Duration)> {
    let since_1970 = |time: ASN1Time| Duration::from_secs(time.timestamp().try_into().unwrap_or(0));
    let (_, parsed) = parse_x509_certificate(certificate).ok()?;
    let validity = parsed.validity();
    Some((since_1970(validity.not_before), since_1970(validity.not_after)))
}

/// Returns the host names and IP addresses that a certificate has in addition to the runtime's names.
pub(super) fn hosts(certificate: &[u8]) -> Vec<String> {
    let Ok((_, parsed)) = parse_x509_certificate(certificate) else { return Vec::new() };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return Vec::new() };
    names.value.general_names.iter().filter_map(host).collect()
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) if !name.ends_with(DOMAIN) => Some(name.into()),
        GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
        GeneralName::IPAddress(v6) => Some(IpAddr::from(*v6.as_array::<16>()?).to_string()),
        _ => None,
    }
}
