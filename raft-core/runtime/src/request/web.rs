//! Recognises the HTTP requests of web pages.

use std::net::IpAddr;

/// Rejects the HTTP requests of web pages, which can reach loopback and use a browser's certificates.
///
/// A browser marks the request of a page with `Origin` or `Sec-Fetch-Site`. A page that has pointed its
/// own domain at loopback is recognised by that domain in `Host`. The default accepts every `Host`, which
/// suits a port with TLS or for other hosts, because the server does not know all names of such a port.
#[derive(Clone, Debug, Default)]
pub struct WebFilter {
    hosts: Option<Vec<String>>,
}

impl WebFilter {
    /// Creates the filter of a loopback port without TLS. `Host` must be `localhost`, an IP address, or
    /// the host in one of `addresses`.
    pub fn for_loopback<'a>(addresses: impl IntoIterator<Item = &'a str>) -> Self {
        let hosts = addresses.into_iter().chain(["localhost"]);
        Self { hosts: Some(hosts.map(|address| host_of(address).into()).collect()) }
    }

    /// Checks the names and values of a request's headers.
    ///
    /// # Errors
    /// Returns the reason for a rejection, with the next step.
    pub fn check<'a>(
        &self,
        headers: impl IntoIterator<Item = (&'a str, &'a [u8])>,
    ) -> Result<(), &'static str> {
        for (name, value) in headers {
            let is = |other: &str| name.eq_ignore_ascii_case(other);
            if is("origin") || is("sec-fetch-site") && value != b"none" {
                return Err("web pages may not use this server; send the request without the \
                            headers Origin and Sec-Fetch-Site");
            }
            if is("host") && !self.knows(host_of(&String::from_utf8_lossy(value))) {
                return Err("the header Host has an unknown name; call this server as localhost \
                            or by its IP address");
            }
        }
        Ok(())
    }

    fn knows(&self, host: &str) -> bool {
        let Some(hosts) = &self.hosts else { return true };
        host.parse::<IpAddr>().is_ok() || hosts.iter().any(|own| own.eq_ignore_ascii_case(host))
    }
}

/// Returns the host in `HOST` or `HOST:PORT`, without the brackets of IPv6.
fn host_of(address: &str) -> &str {
    match address.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => address.split(':').next(),
    }
    .unwrap_or_default()
}
