//! What the crate etcd-client does for its users. Arguments: HOST:PORT [USER PASSWORD WAIT_SECONDS].

use etcd_client::{
    Client, Compare, CompareOp, ConnectOptions, Error, GetOptions, LockOptions, PutOptions, Txn, TxnOp,
};
use std::time::{Duration, Instant};

async fn keys(client: &mut Client) -> Result<(), Error> {
    client.put("rust/a", "1", None).await?;
    let change = Txn::new()
        .when([Compare::value("rust/a", CompareOp::Equal, "1")])
        .and_then([TxnOp::put("rust/b", "2", None)]);
    assert!(client.txn(change).await?.succeeded());
    let found = client.get("rust/", Some(GetOptions::new().with_prefix())).await?;
    assert_eq!(found.count(), 2);
    Ok(())
}

async fn watches(client: &mut Client) -> Result<(), Error> {
    let (_watcher, mut stream) = client.watch("rust/w", None).await?;
    client.put("rust/w", "x", None).await?;
    let mut events = 0;
    while events == 0 {
        events += stream.message().await?.expect("the watch has ended").events().len();
    }
    Ok(())
}

async fn leases(client: &mut Client) -> Result<(), Error> {
    let lease = client.lease_grant(30, None).await?.id();
    client.put("rust/leased", "1", Some(PutOptions::new().with_lease(lease))).await?;
    let (mut keeper, mut stream) = client.lease_keep_alive(lease).await?;
    keeper.keep_alive().await?;
    assert_eq!(stream.message().await?.expect("no renewal").ttl(), 30);

    let held = client.lock("rust/lock", Some(LockOptions::new().with_lease(lease))).await?;
    let mut other = client.clone();
    let second = other.lock("rust/lock", None);
    tokio::pin!(second);
    assert!(tokio::time::timeout(Duration::from_millis(300), &mut second).await.is_err(), "two holders");
    client.unlock(held.key()).await?;
    second.await?;
    client.lease_revoke(lease).await?;
    assert_eq!(client.get("rust/leased", None).await?.count(), 0);
    Ok(())
}

/// This client never logs in again, so using its token must keep it alive.
async fn outlives_the_token(client: &mut Client, wait_s: u32) -> Result<(), Error> {
    let refusal = client.put("forbidden", "1", None).await.expect_err("a forbidden put succeeded");
    assert!(refusal.to_string().contains("etcdserver: permission denied"), "{refusal}");
    let (_watcher, mut events) = client.watch("rust/late", None).await?;
    let lease = client.lease_grant(5, None).await?.id();
    client.put("rust/held", "1", Some(PutOptions::new().with_lease(lease))).await?;
    let (mut keeper, mut renewals) = client.lease_keep_alive(lease).await?;
    for _ in 0..wait_s {
        tokio::time::sleep(Duration::from_secs(1)).await;
        keeper.keep_alive().await?;
        assert_eq!(renewals.message().await?.expect("no renewal").ttl(), 5);
    }
    assert_eq!(client.get("rust/held", None).await?.count(), 1);
    client.put("rust/late", "1", None).await?;
    assert_eq!(events.message().await?.expect("the watch has ended").events().len(), 1);
    Ok(())
}

/// No call fails and a watch misses nothing, while the server retires connections.
async fn outlives_connections(client: &mut Client, seconds: u64) -> Result<(), Error> {
    let (_watcher, mut events) = client.watch("rust/aging", None).await?;
    let began = Instant::now();
    while began.elapsed().as_secs() < seconds {
        client.put("rust/aging", "x", None).await?;
        assert_eq!(events.message().await?.expect("the watch has ended").events().len(), 1);
    }
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let login = arguments.get(1).map(|user| ConnectOptions::new().with_user(user, &arguments[2]));
    let mut client = Client::connect([arguments.first().expect("HOST:PORT")], login).await?;
    if let Ok(seconds) = std::env::var("AGING_SECONDS") {
        return outlives_connections(&mut client, seconds.parse().expect("AGING_SECONDS")).await;
    }
    keys(&mut client).await?;
    watches(&mut client).await?;
    leases(&mut client).await?;
    match arguments.get(3) {
        Some(wait_s) => outlives_the_token(&mut client, wait_s.parse().expect("WAIT_SECONDS")).await,
        None => Ok(()),
    }
}
