import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/**
 * The load of share-cpu.mjs. For each line `ADDRESS GROUP` of its input, three consumers with default settings read and accept a
 * topic of three partitions, which is filled on first use. It prints a line once they have joined, and the number of records at the end.
 */
public class ShareLoad {
  static final String TOPIC = "load";
  static final int PARTITIONS = 3;
  static final int RECORD_BYTES = 100;

  public static void main(String[] args) throws Exception {
    System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "error");
    int records = Integer.parseInt(args[0]);
    var filled = new HashSet<String>();
    for (var input = new Scanner(System.in); input.hasNext(); ) {
      Map<String, Object> config = Map.of("bootstrap.servers", input.next());
      var group = input.next();
      try (var admin = Admin.create(config)) {
        if (filled.add(config.toString())) fill(admin, config, records);
        var offsets = new HashMap<TopicPartition, Long>();
        for (int i = 0; i < PARTITIONS; i++) offsets.put(new TopicPartition(TOPIC, i), 0L);
        admin.alterShareGroupOffsets(group, offsets).all().get();
      }
      consume(config, group, records);
    }
    System.exit(0);
  }

  static void fill(Admin admin, Map<String, Object> config, int records) throws Exception {
    admin.createTopics(List.of(new NewTopic(TOPIC, PARTITIONS, (short) 3))).all().get();
    try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
      for (int i = 0; i < records; i++) producer.send(new ProducerRecord<>(TOPIC, i % PARTITIONS, null, new byte[RECORD_BYTES]));
    }
  }

  static void consume(Map<String, Object> base, String group, int records) throws Exception {
    var config = new HashMap<>(base);
    config.put("group.id", group);
    var count = new AtomicLong();
    var finished = new CountDownLatch(1);
    Callable<Void> member = () -> {
      try (var consumer = new KafkaShareConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
        consumer.subscribe(List.of(TOPIC));
        while (finished.getCount() > 0) {
          int taken = consumer.poll(Duration.ofMillis(200)).count();
          long total = count.addAndGet(taken);
          if (taken > 0 && total == taken) System.out.println("started");
          if (taken > 0 && total >= records && total - taken < records) {
            System.out.println(total);
            finished.countDown();
          }
        }
      }
      return null;
    };
    for (var done : Executors.newCachedThreadPool().invokeAll(Collections.nCopies(3, member))) done.get();
  }
}
