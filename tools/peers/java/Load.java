import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import org.HdrHistogram.Histogram;

/** A closed loop: one thread per producer sends a record whenever a slot of its window is free. */
final class Load {
  private final List<Client.Producer> producers = new ArrayList<>();
  private final List<Thread> threads = new ArrayList<>();
  private volatile boolean running = true;

  // Guarded by this.
  private final Histogram latencyMicros = new Histogram(3);
  private long acknowledged;
  private boolean measuring;
  /** Records that were due before this moment count for latency, even if they are acknowledged later. */
  private long measuredUntilNanos = Long.MIN_VALUE;
  private Throwable firstError;

  Load(Client client, String topic, byte[][] records, int producerCount, int window) throws Exception {
    for (int i = 0; i < producerCount; i++) {
      var producer = client.producer(topic, window);
      producers.add(producer);
      sendAndWait(producer, records[0]);
      acknowledged++;
      threads.add(new Thread(() -> produce(producer, records, window)));
    }
    threads.forEach(Thread::start);
  }

  static void sendAndWait(Client.Producer producer, byte[] record) throws Exception {
    var result = new CompletableFuture<Throwable>();
    producer.send(record, result::complete);
    if (result.get() != null) throw new Exception(result.get());
  }

  Map<String, Object> measure(int ms) throws InterruptedException {
    long before;
    long start;
    synchronized (this) {
      latencyMicros.reset();
      measuring = true;
      before = acknowledged;
      start = System.nanoTime();
    }
    Thread.sleep(ms);
    synchronized (this) {
      measuring = false;
      measuredUntilNanos = System.nanoTime();
      return Map.of("records", acknowledged - before, "seconds", (measuredUntilNanos - start) / 1e9);
    }
  }

  Map<String, Object> stop() throws Exception {
    running = false;
    for (var thread : threads) thread.join();
    for (var producer : producers) producer.close();
    synchronized (this) {
      if (firstError != null) throw new Exception(firstError);
      return Map.of(
          "acknowledged", acknowledged,
          "p50Ms", latencyMicros.getValueAtPercentile(50) / 1e3,
          "p99Ms", latencyMicros.getValueAtPercentile(99) / 1e3,
          "p999Ms", latencyMicros.getValueAtPercentile(99.9) / 1e3,
          "maxMs", latencyMicros.getMaxValue() / 1e3);
    }
  }

  /** Returns once the load has stopped and every record is answered, or when the client throws. */
  private void produce(Client.Producer producer, byte[][] records, int window) {
    BlockingQueue<Slot> free = new ArrayBlockingQueue<>(window);
    for (int i = 0; i < window; i++) free.add(new Slot(free));
    try {
      for (int next = 0; running; next = (next + 1) % records.length) producer.send(records[next], free.take());
      for (int i = 0; i < window; i++) free.take();
    } catch (Exception error) {
      fail(error);
    }
  }

  private synchronized void fail(Throwable error) {
    if (firstError == null) firstError = error;
    running = false;
  }

  private synchronized void acknowledge(long dueNanos, long nowNanos) {
    acknowledged++;
    if (measuring || dueNanos < measuredUntilNanos) latencyMicros.recordValue((nowNanos - dueNanos) / 1000);
  }

  private final class Slot implements Client.Completion {
    private final BlockingQueue<Slot> free;
    private long dueNanos = System.nanoTime();

    Slot(BlockingQueue<Slot> free) {
      this.free = free;
    }

    @Override
    public void complete(Throwable error) {
      long now = System.nanoTime();
      if (error == null) acknowledge(dueNanos, now);
      else fail(error);
      dueNanos = now;
      free.add(this);
    }
  }
}
