//! The users of this host that a server trusts without a certificate.

use std::{
    io,
    net::{IpAddr, TcpListener},
    str::FromStr,
};

use tokio::net::TcpStream;

use super::{Access, owner};
use crate::{Error, Result};

/// The users whose processes may be the other end of a server's loopback connections without TLS.
///
/// The default is the server's own user and root. As text, this type is `all`, or numeric user ids that
/// are separated by commas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocalUsers {
    /// The server's own user, root, and the users with these ids.
    Also(Vec<u32>),
    /// Every user of this host.
    All,
}

impl Default for LocalUsers {
    fn default() -> Self {
        Self::Also(Vec::new())
    }
}

impl FromStr for LocalUsers {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        if text.eq_ignore_ascii_case("all") {
            return Ok(Self::All);
        }

        let parse = |user: &str| {
            user.trim().parse().map_err(|_| {
                Error::Config(format!(
                    "`{user}` is not a user id: list the numbers that `id -u NAME` prints, or write \
                     only `all`"
                ))
            })
        };
        text.split(',').map(parse).collect::<Result<_>>().map(Self::Also)
    }
}

impl LocalUsers {
    /// Returns the access of the process that has opened `stream`, for a port of the application's own.
    /// A process on another host gets [`Access::Probes`], unless all users are allowed.
    ///
    /// # Errors
    /// Returns an error if the system cannot be asked, for example for lack of a file descriptor.
    pub fn access_of(&self, stream: &TcpStream) -> io::Result<Access> {
        match self {
            Self::All => Ok(Access::Full),
            Self::Also(_) => Ok(self.access_of_user(owner::of_caller(stream)?)),
        }
    }

    pub(crate) fn access_of_user(&self, user: Option<u32>) -> Access {
        let is_allowed = match self {
            Self::All => true,
            Self::Also(others) => user.is_some_and(|user| is_own(user) || others.contains(&user)),
        };
        if is_allowed { Access::Full } else { Access::Probes { user } }
    }

    /// Fails unless the system can tell these users from the others at the loopback address `ip`.
    /// Every connection would otherwise be rejected.
    pub(crate) fn check_support(&self, ip: IpAddr) -> Result<()> {
        if *self == Self::All {
            return Ok(());
        }

        let trial =
            TcpListener::bind((ip, 0)).and_then(|own| owner::of_listener(own.local_addr()?));
        let cause = match trial {
            Ok(Some(_)) => return Ok(()),
            Ok(None) => "the kernel lacks CONFIG_INET_DIAG".into(),
            Err(error) => error.to_string(),
        };
        Err(Error::Config(format!(
            "this server cannot find out which user owns a connection ({cause}): let it use \
             AF_NETLINK, use TLS with --certs, or admit every user of this host with \
             `--allow-users all`"
        )))
    }
}

#[cfg(unix)]
fn is_own(user: u32) -> bool {
    user == 0 || user == rustix::process::geteuid().as_raw()
}

#[cfg(not(unix))]
const fn is_own(_: u32) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_admits_its_users_and_no_unknown_one() {
        let users: LocalUsers = "70001, 70002".parse().unwrap();
        for user in [Some(70_003), None] {
            assert_eq!(users.access_of_user(user), Access::Probes { user });
            assert_eq!(LocalUsers::All.access_of_user(user), Access::Full);
        }
        assert_eq!(users.access_of_user(Some(70_002)), Access::Full);

        for text in ["", "alice", "1,all", "-1"] {
            assert!(text.parse::<LocalUsers>().is_err(), "{text}");
        }
    }
}
