//! Clusters that are secured the way kubeadm does it: Kubernetes on top, and the repair routes.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod http_client;
#[allow(dead_code, reason = "only the conda installer is used")]
#[path = "../support/third_party/install.rs"]
mod install;
mod kubeadm;
mod kubernetes;
mod repair;
