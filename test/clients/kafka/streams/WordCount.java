import java.time.Duration;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.state.Stores;

/**
 * Counts words with exactly_once_v2, and checks the result. Lines are produced until standard input ends. Caching is off, so
 * the committed counts of a word must be exactly 1, 2, 3 ... up to the number of times that it was produced.
 * Prints "progress N" as counts are committed, then one "result" line. Exits with 1 if the counts are wrong.
 */
public class WordCount {
  static final int PARTITIONS = 3;
  static final long STALL_MS = 180_000;

  static final Map<String, Long> produced = new ConcurrentHashMap<>();
  static final Map<String, Long> counted = new HashMap<>();
  static final AtomicInteger failedThreads = new AtomicInteger();
  static volatile boolean isInputClosed;
  static long updates;

  public static void main(String[] args) throws Exception {
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
      error.printStackTrace();
      fail(error.toString());
    });
    String bootstrap = args[0];
    try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", bootstrap))) {
      while (admin.describeCluster().nodes().get().size() < 3) Thread.sleep(100);
      admin.createTopics(List.of(new NewTopic("lines", PARTITIONS, (short) 3), new NewTopic("counts", PARTITIONS, (short) 3)))
          .all().get();
    }
    KafkaStreams streams = startStreams(bootstrap, args[1]);
    Thread producer = new Thread(() -> produce(bootstrap));
    producer.start();
    new Thread(() -> {
      new Scanner(System.in).forEachRemaining(word -> {});
      isInputClosed = true;
    }).start();

    try (Consumer<String, Long> consumer = new KafkaConsumer<>(
        Map.of("bootstrap.servers", bootstrap, "isolation.level", "read_committed", "auto.offset.reset", "none"),
        new StringDeserializer(), new LongDeserializer())) {
      List<TopicPartition> partitions = new ArrayList<>();
      for (int i = 0; i < PARTITIONS; i++) partitions.add(new TopicPartition("counts", i));
      consumer.assign(partitions);
      for (TopicPartition partition : partitions) consumer.seek(partition, 0);
      checkUntil(consumer, () -> !producer.isAlive() && counted.equals(produced));

      // Nothing more may follow, and no transaction may stay open: the position reaches the uncommitted end.
      streams.close();
      try (Consumer<String, Long> uncommitted = new KafkaConsumer<>(
          Map.of("bootstrap.servers", bootstrap), new StringDeserializer(), new LongDeserializer())) {
        Map<TopicPartition, Long> ends = uncommitted.endOffsets(partitions);
        checkUntil(consumer, () -> partitions.stream().allMatch(each -> consumer.position(each) >= ends.get(each)));
      }
      if (!counted.equals(produced)) fail("more words were counted than produced");
    }
    System.out.printf("result: all %d counts of %d words are right; %d stream threads were replaced%n",
        updates, counted.size(), failedThreads.get());
    System.exit(0);
  }

  static KafkaStreams startStreams(String bootstrap, String stateFolder) {
    StreamsBuilder builder = new StreamsBuilder();
    builder.stream("lines", Consumed.with(Serdes.String(), Serdes.String()))
        .flatMapValues(line -> List.of(line.split(" ")))
        .groupBy((key, word) -> word, Grouped.with(Serdes.String(), Serdes.String()))
        .count(Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("totals")).withCachingDisabled())
        .toStream()
        .to("counts", Produced.with(Serdes.String(), Serdes.Long()));
    Properties settings = new Properties();
    settings.putAll(Map.of(
        "application.id", "word-count",
        "bootstrap.servers", bootstrap,
        "processing.guarantee", "exactly_once_v2",
        "num.stream.threads", "2",
        "session.timeout.ms", "15000",
        "state.dir", stateFolder));
    KafkaStreams streams = new KafkaStreams(builder.build(), settings);
    streams.setUncaughtExceptionHandler(error -> {
      failedThreads.incrementAndGet();
      return StreamThreadExceptionResponse.REPLACE_THREAD;
    });
    streams.start();
    return streams;
  }

  static void produce(String bootstrap) {
    Random random = new Random(1);
    try (Producer<String, String> producer = new KafkaProducer<>(
        Map.of("bootstrap.servers", bootstrap), new StringSerializer(), new StringSerializer())) {
      for (int line = 0; !isInputClosed; line++) {
        List<String> words = random.ints(10, 0, 200).mapToObj(number -> "word" + number).toList();
        for (String word : words) produced.merge(word, 1L, Long::sum);
        producer.send(new ProducerRecord<>("lines", "" + line, String.join(" ", words)), (metadata, error) -> {
          if (error != null) fail("a line was not written: " + error);
        });
        Thread.sleep(50);
      }
    } catch (InterruptedException error) {
      throw new IllegalStateException(error);
    }
  }

  static void checkUntil(Consumer<String, Long> consumer, java.util.function.BooleanSupplier isDone) {
    long movedAt = System.currentTimeMillis();
    while (!isDone.getAsBoolean()) {
      ConsumerRecords<String, Long> records = consumer.poll(Duration.ofMillis(200));
      for (ConsumerRecord<String, Long> record : records) {
        long expected = counted.merge(record.key(), 1L, Long::sum);
        if (record.value() != expected) fail("expected " + expected + " in " + record);
        if (expected > produced.get(record.key())) fail("a line was counted twice: " + record);
        updates++;
      }
      if (!records.isEmpty()) {
        movedAt = System.currentTimeMillis();
        System.out.println("progress " + updates);
      } else if (System.currentTimeMillis() - movedAt > STALL_MS) {
        fail("stalled at " + updates + " of " + produced.values().stream().mapToLong(count -> count).sum() + " counts");
      }
    }
  }

  static void fail(String message) {
    System.out.println("result: FAILED: " + message);
    Runtime.getRuntime().halt(1);
  }
}
