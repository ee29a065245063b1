//! The feature gate `SetMemberLocalAddr`: the source address of connections to peers.

use std::net::IpAddr;

use config::{Config, Gate};
use membership::Url;
use telemetry::json_strings;

/// The address to dial peers from; `None` leaves the choice to the kernel.
pub fn local_address(config: &Config) -> Option<IpAddr> {
    if !config.feature_gates.is_on(Gate::SetMemberLocalAddr) {
        return None;
    }

    let urls = &config.advertise_peer_urls;
    let is_routable = |ip: &IpAddr| !ip.is_loopback() && !ip.is_unspecified();
    let ip_of = |url: &Url| Some(url.hostname().parse::<IpAddr>().ok()?.to_canonical());
    let found = urls.iter().filter_map(ip_of).find(is_routable);

    match found {
        Some(address) => tracing::info!(LocalAddr = %address, "setting member local address"),
        None => tracing::warn!(
            "advertise-peer-urls[]" = json_strings(urls.iter().map(ToString::to_string)),
            "unable to set a member local address due to lack of suitable local addresses"
        ),
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(is_on: bool, urls: &str) -> Option<String> {
        let config = config::from_flags([
            format!("--feature-gates=SetMemberLocalAddr={is_on}"),
            format!("--initial-advertise-peer-urls={urls}"),
        ]);
        local_address(&config.unwrap()).map(|address| address.to_string())
    }

    #[test]
    fn first_routable_ip_address_is_chosen() {
        let unsuitable = "http://0.0.0.0:1,http://127.0.0.2:1,http://[::1]:1,http://a.example:1";
        assert_eq!(chosen(true, unsuitable), None);
        let urls = format!("{unsuitable},http://192.0.2.1:1,http://192.0.2.2:1");
        assert_eq!(chosen(true, &urls).as_deref(), Some("192.0.2.1"));
        assert_eq!(chosen(false, &urls), None);
        assert_eq!(chosen(true, "http://[2001:db8::1]:1").as_deref(), Some("2001:db8::1"));
    }
}
