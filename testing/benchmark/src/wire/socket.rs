//! A non-blocking TCP connection, with or without TLS.

use std::io::{self, BufRead, ErrorKind, Read, Write};

use anyhow::{Context, Result, bail};
use mio::net::TcpStream;
use rustls::ClientConnection;

/// A connected socket.
pub struct Socket {
    pub stream: TcpStream,
    tls: Option<ClientConnection>,
    /// TLS records that have not been written.
    records: Vec<u8>,
}

impl Socket {
    /// Connects to `address`, which is `host:port`, and completes the TLS handshake if there is a
    /// connector.
    pub async fn connect(address: &str, connector: Option<&tls::Connector>) -> Result<Self> {
        let (host, _) = address.rsplit_once(':').context("expected host:port")?;
        let stream = tokio::net::TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (stream, tls) = match connector {
            Some(connector) => {
                let secured = connector.connect(host.trim_matches(['[', ']']), stream).await?;
                let (stream, mut tls) = secured.into_inner();
                tls.set_buffer_limit(None);
                (stream, Some(tls))
            }
            None => (stream, None),
        };
        Ok(Self { stream: TcpStream::from_std(stream.into_std()?), tls, records: Vec::new() })
    }

    /// Reads once into `buffer`, and passes the plaintext to `consume`. Returns the number of bytes
    /// read from the socket, which is 0 if there were none.
    pub fn read(
        &mut self,
        buffer: &mut [u8],
        mut consume: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<usize> {
        let count = match self.stream.read(buffer) {
            Ok(0) => bail!("the server closed the connection"),
            Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
            result => result?,
        };
        let mut input = &buffer[..count];
        let Some(tls) = &mut self.tls else { return consume(input).map(|()| count) };
        // The handshake may have read plaintext already, so that is consumed first.
        loop {
            let state = tls.process_new_packets()?;
            let mut remaining = state.plaintext_bytes_to_read();
            while remaining > 0 {
                let mut reader = tls.reader();
                let plaintext = reader.fill_buf()?;
                let length = plaintext.len();
                consume(plaintext)?;
                reader.consume(length);
                remaining -= length;
            }
            if state.peer_has_closed() {
                bail!("the server closed the connection");
            }
            if input.is_empty() {
                return Ok(count);
            }
            tls.read_tls(&mut input)?;
        }
    }

    /// Writes as much of `output` as the socket takes, and removes it from `output`.
    pub fn write(&mut self, output: &mut Vec<u8>) -> io::Result<()> {
        let mut unwritten = output;
        if let Some(tls) = &mut self.tls {
            tls.writer().write_all(unwritten)?;
            unwritten.clear();
            while tls.wants_write() {
                tls.write_tls(&mut self.records)?;
            }
            unwritten = &mut self.records;
        }
        while !unwritten.is_empty() {
            match self.stream.write(unwritten) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                result => drop(unwritten.drain(..result?)),
            }
        }
        Ok(())
    }
}
