import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.LockSupport;
import org.HdrHistogram.Histogram;

/**
 * One thread per producer sends a record whenever a slot of its window is free, or, with a rate, when the record is also
 * due. Or one thread reads a topic again and again.
 */
final class Load {
  private final List<AutoCloseable> connections = new ArrayList<>();
  private final List<Thread> threads = new ArrayList<>();
  private volatile boolean running = true;

  // Guarded by this.
  private final Histogram latencyMicros = new Histogram(3);
  private long acknowledged;
  private boolean measuring;
  /** Records that were due before this moment count for latency, even if they are acknowledged later. */
  private long measuredUntilNanos = Long.MIN_VALUE;
  private Throwable firstError;

  /** @param rate records per second of all producers; 0 for a closed loop */
  Load(Client client, String topic, byte[][] records, int producerCount, int window, double rate) throws Exception {
    double intervalNanos = rate == 0 ? 0 : 1e9 * producerCount / rate;
    for (int i = 0; i < producerCount; i++) {
      var producer = client.producer(topic, window);
      connections.add(producer);
      sendAndWait(producer, records[0]);
      acknowledged++;
      threads.add(new Thread(() -> produce(producer, records, window, intervalNanos)));
    }
    threads.forEach(Thread::start);
  }

  /** @param stored records in the topic */
  Load(Client.Consumer consumer, long stored) throws Exception {
    connections.add(consumer);
    while (consumer.poll() == 0) {}
    threads.add(new Thread(() -> consume(consumer, stored)));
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
    for (var connection : connections) connection.close();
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
  private void produce(Client.Producer producer, byte[][] records, int window, double intervalNanos) {
    BlockingQueue<Slot> free = new ArrayBlockingQueue<>(window);
    for (int i = 0; i < window; i++) free.add(new Slot(free));
    try {
      long startNanos = System.nanoTime();
      for (long sent = 0; running; sent++) {
        var slot = free.take();
        if (intervalNanos > 0) {
          slot.dueNanos = startNanos + (long) (sent * intervalNanos);
          for (long wait; (wait = slot.dueNanos - System.nanoTime()) > 0; ) LockSupport.parkNanos(wait);
        }
        producer.send(records[(int) (sent % records.length)], slot);
      }
      for (int i = 0; i < window; i++) free.take();
    } catch (Exception error) {
      fail(error);
    }
  }

  private void consume(Client.Consumer consumer, long stored) {
    try {
      while (running) {
        consumer.rewind();
        for (long left = stored; running && left > 0; ) {
          int records = consumer.poll();
          left -= records;
          synchronized (this) {
            acknowledged += records;
          }
        }
      }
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
