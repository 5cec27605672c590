import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.ClientBuilder;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.LeaseOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.CloseableClient;
import io.etcd.jetcd.support.Observers;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;

/** What jetcd does for its users. Arguments: HOST:PORT [USER PASSWORD WAIT_SECONDS]. */
public final class Clients {
  private static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }

  private static <T> T await(CompletableFuture<T> future) throws Exception {
    return future.get(10, TimeUnit.SECONDS);
  }

  private static void check(boolean good, String what) {
    if (!good) throw new AssertionError(what);
  }

  private static void keys(KV kv) throws Exception {
    await(kv.put(bytes("java/a"), bytes("1")));
    boolean changed = await(kv.txn()
        .If(new Cmp(bytes("java/a"), Cmp.Op.EQUAL, CmpTarget.value(bytes("1"))))
        .Then(Op.put(bytes("java/b"), bytes("2"), PutOption.DEFAULT))
        .commit()).isSucceeded();
    check(changed, "the transaction's comparison fails");
    long count = await(kv.get(bytes("java/"), GetOption.builder().isPrefix(true).build())).getCount();
    check(count == 2, count + " keys, not 2");
  }

  private static void watches(Client client) throws Exception {
    CountDownLatch seen = new CountDownLatch(3);
    try (Watch.Watcher watcher = client.getWatchClient().watch(bytes("java/w"),
        response -> response.getEvents().forEach(event -> seen.countDown()))) {
      for (int i = 0; i < 3; ++i) {
        Thread.sleep(100);
        await(client.getKVClient().put(bytes("java/w"), bytes("x")));
      }
      check(seen.await(10, TimeUnit.SECONDS), "events are missing");
    }
  }

  private static void leases(Client client) throws Exception {
    long lease = await(client.getLeaseClient().grant(30)).getID();
    await(client.getKVClient().put(bytes("java/leased"), bytes("1"),
        PutOption.builder().withLeaseId(lease).build()));
    check(await(client.getLeaseClient().keepAliveOnce(lease)).getTTL() == 30, "another TTL");
    int keys = await(client.getLeaseClient().timeToLive(lease,
        LeaseOption.builder().withAttachedKeys().build())).getKeys().size();
    check(keys == 1, keys + " keys of the lease, not 1");

    ByteSequence lock = await(client.getLockClient().lock(bytes("java/lock"), lease)).getKey();
    long other = await(client.getLeaseClient().grant(30)).getID();
    CompletableFuture<?> second = client.getLockClient().lock(bytes("java/lock"), other);
    Thread.sleep(300);
    check(!second.isDone(), "two holders of a lock");
    await(client.getLockClient().unlock(lock));
    await(second);

    var leader = await(client.getElectionClient().campaign(bytes("java/election"), lease, bytes("me")));
    ByteSequence elected =
        await(client.getElectionClient().leader(bytes("java/election"))).getKv().getValue();
    check(elected.equals(bytes("me")), "somebody else leads");
    await(client.getElectionClient().resign(leader.getLeader()));
    await(client.getLeaseClient().revoke(lease));
    check(await(client.getKVClient().get(bytes("java/leased"))).getCount() == 0, "a key outlives its lease");
  }

  /** jetcd's keep-alive stream never logs in again, so using its token must keep it alive. */
  private static void outlivesTheToken(Client client, long waitSeconds) throws Exception {
    KV kv = client.getKVClient();
    String refusal = await(kv.put(bytes("forbidden"), bytes("1")).handle((put, error) -> "" + error));
    check(refusal.contains("etcdserver: permission denied"), "a forbidden put: " + refusal);
    long lease = await(client.getLeaseClient().grant(5)).getID();
    await(kv.put(bytes("java/held"), bytes("1"), PutOption.builder().withLeaseId(lease).build()));
    CountDownLatch seen = new CountDownLatch(1);
    try (CloseableClient renewal = client.getLeaseClient().keepAlive(lease,
             Observers.<LeaseKeepAliveResponse>observer(response -> {}));
         Watch.Watcher watcher = client.getWatchClient().watch(bytes("java/late"),
             response -> response.getEvents().forEach(event -> seen.countDown()))) {
      TimeUnit.SECONDS.sleep(waitSeconds);
      check(await(kv.get(bytes("java/held"))).getCount() == 1, "the lease did not outlive the token's TTL");
      await(kv.put(bytes("java/late"), bytes("1")));
      check(seen.await(10, TimeUnit.SECONDS), "the watch did not outlive the token's TTL");
    }
  }

  /** No call fails and a watch misses nothing, while the server retires connections. */
  private static void outlivesConnections(Client client, long seconds) throws Exception {
    ByteSequence key = bytes("java/aging");
    long revision = await(client.getKVClient().put(key, key)).getHeader().getRevision();
    Semaphore events = new Semaphore(0);
    try (Watch.Watcher watcher = client.getWatchClient().watch(key,
        WatchOption.builder().withRevision(revision + 1).build(),
        response -> events.release(response.getEvents().size()))) {
      for (long began = System.nanoTime(); System.nanoTime() - began < TimeUnit.SECONDS.toNanos(seconds);) {
        await(client.getKVClient().put(key, key));
        check(events.tryAcquire(10, TimeUnit.SECONDS), "an event is missing");
      }
    }
  }

  public static void main(String[] arguments) throws Exception {
    boolean logsIn = arguments.length > 1;
    ClientBuilder builder = Client.builder().endpoints("http://" + arguments[0]);
    if (logsIn) builder.user(bytes(arguments[1])).password(bytes(arguments[2]));
    try (Client client = builder.build()) {
      String aging = System.getenv("AGING_SECONDS");
      if (aging != null) {
        outlivesConnections(client, Long.parseLong(aging));
        System.exit(0);
      }
      keys(client.getKVClient());
      watches(client);
      leases(client);
      if (logsIn) outlivesTheToken(client, Long.parseLong(arguments[3]));
    }
    System.exit(0);
  }
}
