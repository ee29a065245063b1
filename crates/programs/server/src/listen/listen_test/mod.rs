//! What the listeners of members and proxies must refuse, tested on real sockets.

mod certificates;
mod credentials;
mod http_client;
mod peers;
mod routes;
mod site;
