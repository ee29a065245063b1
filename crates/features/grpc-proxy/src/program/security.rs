//! Loads the certificates of both sides.

use std::sync::Arc;

use client::Tls;
use env::{RealClock, RealDisk};

use super::options::Options;

/// The TLS settings for the members; `None` if no flag sets any.
pub fn upstream(options: &tls::Options) -> Result<Option<Tls>, String> {
    if *options == tls::Options::default() {
        return Ok(None);
    }
    let tls = Tls::load(options.clone()).map_err(|error| error.to_string())?;

    // A member would take the name for the user of every request without a token.
    if let (Some(name), Some(file)) = (tls.common_name(), &options.cert_file)
        && !name.is_empty()
    {
        let name = name.escape_debug();
        let file = file.display();
        return Err(format!("cert has non empty Common Name ({name}): {file}"));
    }

    if options.insecure_skip_verify {
        tracing::warn!(
            "--insecure-skip-tls-verify is set; the members' certificates are not verified"
        );
    }
    Ok(Some(tls))
}

/// The TLS settings for clients; `None` for plain text.
pub fn listener(options: &Options) -> Result<Option<Arc<tls::Context>>, tls::Error> {
    let mut settings = options.listener_tls.clone();
    let load =
        |settings| tls::Context::load(settings, Arc::new(RealDisk), Arc::new(RealClock::new()));

    let is_tls = settings.cert_file.is_some() || options.auto_tls.is_some();
    if is_tls && settings.crl_file.is_some() && settings.trusted_ca_file.is_none() {
        let reason = "--client-crl-file has no effect unless callers must present a certificate; set \
                      --cert-file, --key-file and --trusted-ca-file, or remove --client-crl-file";
        return Err(tls::Error::Options(reason.to_owned()));
    }

    let files = [&settings.cert_file, &settings.key_file, &settings.trusted_ca_file];
    if files.iter().all(|file| file.is_none()) {
        let Some((directory, years)) = &options.auto_tls else {
            if settings.crl_file.is_some() || !settings.cipher_suites.is_empty() {
                tracing::warn!("the listener has no certificate; ignoring its other TLS flags");
            }
            return Ok(None);
        };

        let host = go_format::split_host_port(&options.listen_address).unwrap_or_default().0;
        let host = if host.is_empty() { "localhost" } else { host };
        let hosts = [host.to_owned()];
        let own = tls::self_signed(&RealDisk, &RealClock::new(), directory, &hosts, *years)?;
        settings.cert_file = own.cert_file;
        settings.key_file = own.key_file;

        let context = load(settings)?;
        context.renew_on_expiry(directory.clone(), hosts.into(), *years);
        return Ok(Some(context));
    }
    load(settings).map(Some)
}
