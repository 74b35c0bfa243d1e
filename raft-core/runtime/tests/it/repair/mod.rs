//! Tests of damaged and lost data directories, with real files and three servers in one process.

mod cluster;
mod database;
mod entries;
mod groups;
mod list;
mod maintenance;
mod mistakes;
mod outdated;
mod removals;
mod scenarios;
mod space;
mod steps;
mod successors;
mod sweep;
mod two_servers;
