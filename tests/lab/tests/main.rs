//! The end-to-end tests, one module for each subject. They are one program, as linking one for each
//! takes minutes. All need root and Debian packages, and fail without them; `cargo xtask test --full`
//! installs the packages and runs them.

#![allow(clippy::unwrap_used)]

mod acl;
mod agents;
mod alerts;
mod bmc;
mod booth;
mod chaos;
mod console;
mod container;
mod demo;
mod ending;
mod failures;
mod fencing;
mod guests;
mod history;
mod init_scripts;
mod intruders;
mod journal;
mod lab;
mod lanes;
mod libraries;
mod links;
mod local_options;
mod locks;
mod mistakes;
mod operator;
mod orphans;
mod package;
mod pages;
mod parameters;
mod patience;
mod peers;
mod postgresql;
mod quorum;
mod readiness;
mod recipes;
mod relax_ng;
mod releases;
mod reload;
mod remote_access;
mod remote_life;
mod remote_nodes;
mod remote_of_pacemaker;
mod routed_ip;
mod running;
mod sbd;
mod settings;
mod smoke;
mod storage;
mod storm;
mod systemd;
mod systemd_shutdown;
mod takeover;
mod tools;
mod traces;
mod verbs;
mod vip;
mod votes_only;
mod watchdog;
mod web;
mod witness;
mod witness_clusters;
mod witness_server;
