// Takes turns at a lock with jetcd, which calls the Lock service, for test/e2e/api/lock_turns.py.
//
//   Turns LOCK MARKER ENDPOINT...
//
// The holder creates the directory MARKER. Each line of the output is "turn", "retry", "gave up", or a violation.

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.MethodDescriptor;
import java.io.File;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

public class Turns {
  static final int WORKERS = 3;
  static final long LEASE_TTL_S = 300; // it never expires, as it is used for much less
  static final long LEASE_USE_NS = TimeUnit.SECONDS.toNanos(20);

  static final List<Client> clients = new ArrayList<>(); // one for each endpoint
  static ByteSequence lock;
  static File marker;

  // Gives Lock and Unlock between 2 ms and a second. jetcd itself sets no deadlines.
  static class Deadlines implements ClientInterceptor {
    @Override
    public <Q, R> ClientCall<Q, R> interceptCall(MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
      long ms = method.getFullMethodName().startsWith("v3lockpb.") ? 1024 >> below(10) : 2000;
      return next.newCall(method, options.withDeadlineAfter(ms, TimeUnit.MILLISECONDS));
    }
  }

  static int below(int bound) {
    return ThreadLocalRandom.current().nextInt(bound);
  }

  // Makes a request at a random endpoint.
  static <T> T ask(Function<Client, CompletableFuture<T>> request) throws ExecutionException, InterruptedException {
    return request.apply(clients.get(below(clients.size()))).get();
  }

  // Repeats a request until it succeeds. Returns null if its lease is gone.
  static <T> T insist(Function<Client, CompletableFuture<T>> request) throws InterruptedException {
    while (true) {
      try {
        return ask(request);
      } catch (ExecutionException error) {
        if (String.valueOf(error.getMessage()).contains("requested lease not found")) return null;
        Thread.sleep(20);
      }
    }
  }

  // Returns null if the call fails.
  static ByteSequence tryLock(long lease) throws InterruptedException {
    try {
      return ask(client -> client.getLockClient().lock(lock, lease)).getKey();
    } catch (ExecutionException error) {
      return null;
    }
  }

  static long createRevision(ByteSequence key) throws InterruptedException {
    var found = insist(client -> client.getKVClient().get(key)).getKvs();
    return found.isEmpty() ? 0 : found.get(0).getCreateRevision();
  }

  static void hold(ByteSequence key, long lease) throws InterruptedException {
    if (!marker.mkdir()) {
      System.out.println("a second holder: " + key);
      return;
    }
    long created = createRevision(key);
    if (below(3) == 0) tryLock(lease); // repeats a call that has succeeded
    Thread.sleep(below(40));
    if (created == 0 || createRevision(key) != created) System.out.println("the holder lost its key: " + key);
    marker.delete();
    System.out.println("turn");
  }

  static void useOneLease() throws InterruptedException {
    long lease = insist(client -> client.getLeaseClient().grant(LEASE_TTL_S)).getID();
    for (long began = System.nanoTime(); System.nanoTime() - began < LEASE_USE_NS; ) {
      ByteSequence key = tryLock(lease);
      if (key != null) {
        hold(key, lease);
        insist(client -> client.getLockClient().unlock(key));
      } else if (below(20) == 0) {
        System.out.println("gave up");
        break;
      } else {
        System.out.println("retry");
      }
    }
    insist(client -> client.getLeaseClient().revoke(lease));
  }

  public static void main(String[] arguments) {
    lock = ByteSequence.from(arguments[0], StandardCharsets.UTF_8);
    marker = new File(arguments[1]);
    for (int i = 2; i < arguments.length; i++) {
      clients.add(Client.builder().endpoints("http://" + arguments[i]).interceptor(new Deadlines()).build());
    }
    for (int i = 0; i < WORKERS; i++) {
      new Thread(() -> {
        try {
          while (true) useOneLease();
        } catch (InterruptedException | RuntimeException error) {
          System.out.println("a worker failed: " + error);
        }
      }).start();
    }
  }
}
