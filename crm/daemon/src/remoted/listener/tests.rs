use crm_remote::message::Command;
use crm_settings::environment::Environment;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;

use super::*;

/// Input from unknown peers: nothing, another protocol, a partial TLS handshake, and garbage.
const NOISE: [&[u8]; 4] = [b"", b"GET / HTTP/1.1\r\n\r\n", &[0x16, 3, 1, 0x40, 0, 1], &[0; 100]];

/// Many connections from another host, which stay open.
async fn crowd(acceptor: SocketAddr) -> Vec<TcpStream> {
    let mut crowd = Vec::new();
    for noise in NOISE.into_iter().cycle().take(3 * UNAUTHENTICATED_MAX) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::from(([127, 0, 0, 2], 0))).unwrap();
        let mut handshake = socket.connect(acceptor).await.unwrap();
        // The connection may have been evicted already.
        let _ = handshake.write_all(noise).await;
        crowd.push(handshake);
    }
    crowd
}

#[tokio::test]
async fn garbage_connections_do_not_lock_out_the_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let key = directory.path().join("authkey");
    std::fs::write(&key, "the key of this test").unwrap();
    let mut environment = Environment::default();
    environment.set("PCMK_authkey_location", &key.to_string_lossy());
    let access = Access::new(&environment);

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (events, mut received) = mpsc::channel(WAITING_MAX);
    let _door = Acceptor(tokio::spawn(receive(listener, access.clone(), events)));

    let _before = crowd(address).await;
    let stream = TcpStream::connect(address).await.unwrap();
    let _meanwhile = crowd(address).await;
    let mut cluster = crm_tls::Connection::connect(stream, access, MESSAGE_MAX).await.unwrap();

    // A malformed message does not end the connection either.
    cluster.send("<a").unwrap();
    let (client, protocol) = ("cluster".to_owned(), "1.1".to_owned());
    let command = Command::Register { client, protocol, serves_tools: true };
    cluster.send(&Request { id: 1, token: String::new(), command }.to_xml()).unwrap();
    let hears = async {
        let Some(FromCluster::Connected(_, outbox)) = received.recv().await else {
            panic!("the cluster is connected first")
        };
        let Some(FromCluster::Received(_, request)) = received.recv().await else {
            panic!("it registers then")
        };
        assert!(matches!(request.command, Command::Register { .. }));
        outbox.send("<answer/>".to_owned()).await.unwrap();
        outbox
    };
    let (answer, _outbox) = tokio::join!(cluster.next(), hears);
    assert_eq!(answer.unwrap(), "<answer/>");
    assert!(received.try_recv().is_err(), "nobody else gets in");
}
