//! Seed tokens such as `rs1:default:00c0ffee`, which name a run by generator version, profile and
//! seed.
//!
//! A token describes the same run in every release that has its generator. A token of an unknown
//! generator is rejected, because its seed would produce a different run.

use core::fmt;

/// The number of the first generator, which all profiles but the mixed ones belong to.
///
/// A token generates the same plan, operations and faults in every release. New kinds of fault go
/// into a new profile, or into a new generator that exists in addition to this one.
pub const GENERATOR: u32 = 1;
/// The number of the generator of the profiles whose names start with `mixed`.
const MIXED_GENERATOR: u32 = 2;

/// Returns the generator number in the tokens of `profile`.
#[doc(hidden)]
pub fn generator_of(profile: &str) -> u32 {
    if profile.starts_with("mixed") { MIXED_GENERATOR } else { GENERATOR }
}

/// A seed and a profile (a preset for run sizes and faults), from which this version of the
/// generator reproduces a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SeedToken {
    /// The name of the profile.
    pub profile: String,
    /// The seed from which the run is generated.
    pub seed: u64,
}

impl fmt::Display for SeedToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "rs{}:{}:{:08x}", generator_of(&self.profile), self.profile, self.seed)
    }
}

/// A parsed seed argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SeedArgument {
    /// A plain number, given in decimal, in hex with a `0x` prefix, or as a git commit hash.
    Number(u64),
    /// A seed token, which also specifies the profile.
    Token(SeedToken),
}

/// The error returned when a seed argument is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SeedError {
    /// The text has none of the accepted forms.
    Form {
        /// The rejected text.
        text: String,
    },
    /// The number does not fit in 64 bits.
    TooLarge {
        /// The rejected text.
        text: String,
    },
    /// The token is for a different generator version.
    Generator {
        /// The rejected text.
        text: String,
        /// The generator version in the token.
        version: String,
    },
    /// The token's profile is empty or contains characters other than lowercase letters, digits and
    /// hyphens.
    Profile {
        /// The rejected text.
        text: String,
    },
}

impl fmt::Display for SeedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Form { text } => write!(
                f,
                "invalid seed {text:?}; use a decimal number, a hex number with 0x, a token \
                 such as rs{GENERATOR}:default:00c0ffee, or a 40-digit git hash"
            ),
            Self::TooLarge { text } => {
                write!(
                    f,
                    "seed {text:?} does not fit in 64 bits; the largest seed is \
                     18446744073709551615"
                )
            }
            Self::Generator { text, version } => write!(
                f,
                "seed token {text:?} is for generator rs{version}, but this release has only \
                 rs{MIXED_GENERATOR} for the mixed profiles and rs{GENERATOR} for the others; use \
                 the release that printed the token, or replay the run's schedule.json"
            ),
            Self::Profile { text } => write!(
                f,
                "seed token {text:?} has an invalid profile name; expected lower-case letters, \
                 digits and hyphens between the colons"
            ),
        }
    }
}

impl core::error::Error for SeedError {}

/// Parses a seed: a decimal number, a hex number with a `0x` prefix, a seed token, or a git commit
/// hash.
///
/// For a git hash (40 hex digits), the first 16 digits are the seed.
///
/// # Errors
/// Returns a [`SeedError`] if the text has none of these forms, the number exceeds 64 bits, or a
/// token has an invalid profile or another generator version.
pub fn parse(text: &str) -> Result<SeedArgument, SeedError> {
    let given = || text.to_owned();
    if let Some(rest) = text.strip_prefix("rs")
        && let Some((version, rest)) = rest.split_once(':')
    {
        return token(text, version, rest).map(SeedArgument::Token);
    }

    let hex_only = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if text.len() == 40 && hex_only {
        let head = text.get(..16).unwrap_or_default();
        return hex(text, head).map(SeedArgument::Number);
    }
    if let Some(digits) = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        return hex(text, digits).map(SeedArgument::Number);
    }

    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(SeedError::Form { text: given() });
    }
    text.parse().map(SeedArgument::Number).map_err(|_| SeedError::TooLarge { text: given() })
}

fn token(text: &str, version: &str, rest: &str) -> Result<SeedToken, SeedError> {
    let given = || text.to_owned();
    if version.is_empty() || !version.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(SeedError::Form { text: given() });
    }
    if version.parse() != Ok(generator_of(rest)) {
        return Err(SeedError::Generator { text: given(), version: version.to_owned() });
    }

    let Some((profile, seed)) = rest.split_once(':') else {
        return Err(SeedError::Form { text: given() });
    };
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if profile.is_empty() || !profile.bytes().all(is_allowed) {
        return Err(SeedError::Profile { text: given() });
    }
    Ok(SeedToken { profile: profile.to_owned(), seed: hex(text, seed)? })
}

fn hex(text: &str, digits: &str) -> Result<u64, SeedError> {
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(SeedError::Form { text: text.to_owned() });
    }
    u64::from_str_radix(digits, 16).map_err(|_| SeedError::TooLarge { text: text.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_read() {
        assert_eq!(parse("0"), Ok(SeedArgument::Number(0)));
        assert_eq!(parse("18446744073709551615"), Ok(SeedArgument::Number(u64::MAX)));
        assert_eq!(parse("0xC0ffee"), Ok(SeedArgument::Number(0x00c0_ffee)));
        assert_eq!(
            parse("54f230c1aa0011223344556677889900aabbccdd"),
            Ok(SeedArgument::Number(0x54f2_30c1_aa00_1122))
        );

        let token = SeedToken { profile: "default".to_owned(), seed: 0x00c0_ffee };
        assert_eq!(token.to_string(), "rs1:default:00c0ffee");
        assert_eq!(parse("rs1:default:00c0ffee"), Ok(SeedArgument::Token(token)));
    }

    #[test]
    fn tokens_survive_a_round_trip() {
        for seed in [0, 1, 0xffff_ffff, u64::MAX] {
            let token = SeedToken { profile: "out-of-model".to_owned(), seed };
            assert_eq!(parse(&token.to_string()), Ok(SeedArgument::Token(token)));
        }
    }

    #[test]
    fn errors_name_the_problem() {
        let error_of = |text: &str| parse(text).unwrap_err().to_string();
        assert!(error_of("rs2:default:1").contains("replay the run's schedule.json"));
        assert!(error_of("rs99999999999:default:1").contains("replay the run's schedule.json"));
        assert!(error_of("rs1:Default:1").contains("invalid profile name"));
        assert!(error_of("18446744073709551616").contains("64 bits"));
        assert!(error_of("0x1ffffffffffffffff").contains("64 bits"));

        for text in [
            "",
            "seven",
            "-1",
            "+1",
            "1.5",
            "rs:default:1",
            "rs1:default",
            "rs1:default:",
            "rs1:default:xyz",
            "0x",
            "0x+1",
            "deadbeef",
        ] {
            assert!(error_of(text).contains("invalid seed"), "{text}");
        }
    }
}
