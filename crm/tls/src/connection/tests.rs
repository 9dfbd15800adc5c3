use std::path::{Path, PathBuf};

use crm_settings::environment::Environment;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;

const LIMIT: u32 = 8 << 20;

async fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let connecting = TcpStream::connect(listener.local_addr().unwrap());
    let (client, server) = tokio::join!(connecting, listener.accept());
    (client.unwrap(), server.unwrap().0)
}

fn key(directory: &tempfile::TempDir, byte: u8, length: usize) -> PathBuf {
    let file = directory.path().join(byte.to_string());
    std::fs::write(&file, vec![byte; length]).unwrap();
    file
}

fn with_key(file: &Path, priorities: &str) -> Access {
    let mut environment = Environment::default();
    environment.set("PCMK_authkey_location", &file.to_string_lossy());
    environment.set("PCMK_tls_priorities", priorities);
    Access::new(&environment)
}

/// A node with a key and one of the test-only certificates in `tests/certificates`.
fn with_certificate(key: &Path, name: &str) -> Access {
    let mut environment = Environment::default();
    environment.set("PCMK_authkey_location", &key.to_string_lossy());
    for (setting, file) in [("ca", "authority"), ("cert", name), ("key", "key"), ("crl", "list")] {
        let file = format!("{}/tests/certificates/{file}.pem", env!("CARGO_MANIFEST_DIR"));
        environment.set(&format!("PCMK_{setting}_file"), &file);
    }
    Access::new(&environment)
}

async fn connected(
    client: &Access,
    server: &Access,
) -> (Result<Connection, Failure>, Result<Connection, Failure>) {
    let (to_server, to_client) = pair().await;
    let client = Connection::connect(to_server, client.clone(), LIMIT);
    let both = async { tokio::join!(client, Connection::accept(to_client, server.clone(), LIMIT)) };
    tokio::time::timeout(Duration::from_secs(20), both).await.expect("both sides have to end")
}

#[tokio::test]
async fn messages_of_any_size_arrive_with_a_4096_byte_key() {
    let directory = tempfile::tempdir().unwrap();
    let access = with_key(&key(&directory, 7, 4096), "");
    let (client, server) = connected(&access, &access).await;
    let (mut client, mut server) = (client.unwrap(), server.unwrap());
    let large = "x".repeat(3 << 20);
    client.send("<a/>").unwrap();
    client.send(&large).unwrap();
    let reads = async {
        assert_eq!(server.next().await.unwrap(), "<a/>");
        assert!(server.next().await.unwrap() == large);
        server.send("<b/>").unwrap();
        server.close().await;
    };
    let answered = async {
        let answer = client.next().await;
        (answer, client.next().await)
    };
    let ((), (answer, end)) = tokio::join!(reads, answered);
    assert_eq!((answer, end), (Ok("<b/>".to_owned()), Err(Failure::Closed)));
}

#[tokio::test]
async fn the_key_works_if_either_side_has_only_tls_1_2() {
    let directory = tempfile::tempdir().unwrap();
    let key = key(&directory, 7, 4096);
    let (new, old) = (with_key(&key, ""), with_key(&key, "NORMAL:-VERS-TLS1.3"));
    for (client, server) in [(&new, &old), (&old, &new)] {
        let (client, server) = connected(client, server).await;
        assert_eq!((client.err(), server.err()), (None, None));
    }
}

#[tokio::test]
async fn a_wrong_key_is_named_as_the_reason() {
    let directory = tempfile::tempdir().unwrap();
    let (ours, theirs) = (key(&directory, 1, 256), key(&directory, 2, 256));
    for priorities in ["NORMAL", "NORMAL:-VERS-TLS1.3"] {
        let client = with_key(&ours, priorities);
        let (client, server) = connected(&client, &with_key(&theirs, "")).await;
        let refused = client.err().expect("it must be refused");
        assert!(matches!(&refused, Failure::Refused(why) if why.contains("authkey")), "{refused}");
        assert!(server.is_err());
    }
}

#[tokio::test]
async fn a_revoked_certificate_is_refused_by_either_side_even_with_the_key() {
    let directory = tempfile::tempdir().unwrap();
    let key = key(&directory, 7, 256);
    let [valid, revoked] = ["valid", "revoked"].map(|name| with_certificate(&key, name));
    let (client, server) = connected(&valid, &valid).await;
    assert_eq!((client.err(), server.err()), (None, None));
    let (client, _) = connected(&valid, &revoked).await;
    let (_, server) = connected(&revoked, &valid).await;
    for failure in [client.err(), server.err()] {
        let failure = failure.expect("it was revoked");
        let is_said = matches!(&failure, Failure::Refused(why) if why.contains("was revoked"));
        assert!(is_said, "{failure}");
    }
    let (client, server) = connected(&with_key(&key, ""), &valid).await;
    assert!(matches!(client.err(), Some(Failure::Refused(_))), "it has no certificate");
    assert!(server.is_err());
}

#[tokio::test]
async fn missing_credentials_are_reported_with_a_hint() {
    let directory = tempfile::tempdir().unwrap();
    let missing = with_key(&directory.path().join("none"), "");
    let (client, server) = connected(&missing, &missing).await;
    for failure in [client.err(), server.err()] {
        let failure = failure.expect("there is no key").to_string();
        assert!(failure.contains("none cannot be used: the file does not exist"), "{failure}");
    }
}

#[tokio::test]
async fn non_tls_peer_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let access = with_key(&key(&directory, 7, 256), "");
    let (stream, mut peer) = pair().await;
    let speaks = async {
        let mut hello = [0; 64];
        let _ = peer.read(&mut hello).await;
        peer.write_all(b"SSH-2.0-OpenSSH_9.2p1 Debian-2\r\n").await.unwrap();
        let mut rest = Vec::new();
        let _ = peer.read_to_end(&mut rest).await;
    };
    let connects = Connection::connect(stream, access, LIMIT);
    let (failure, ()) = tokio::join!(async { connects.await.err() }, speaks);
    let failure = failure.expect("there is no TLS");
    assert!(matches!(failure, Failure::Foreign(_)), "{failure:?}");
}

#[tokio::test]
async fn peer_that_does_not_read_is_disconnected() {
    let directory = tempfile::tempdir().unwrap();
    let access = with_key(&key(&directory, 7, 256), "");
    let (client, server) = connected(&access, &access).await;
    let (mut client, _server) = (client.unwrap(), server.unwrap());
    let message = "x".repeat(WAITING_MAX / 2);
    let sent = (0..9).take_while(|_| client.send(&message).is_ok()).count();
    assert_eq!(sent, 2);
    assert_eq!(client.send("<a/>"), Err(Failure::Stuck));
}
