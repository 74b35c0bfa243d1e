//! Three small example applications that use only the documented API.

mod bank;
mod jobs;
mod workers;
