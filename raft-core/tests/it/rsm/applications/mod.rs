//! Three small applications, written as somebody would who has only read the documentation.

mod bank;
mod jobs;
mod workers;
