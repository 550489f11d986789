import java.io.*;
import java.nio.file.*;
import java.security.MessageDigest;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;

/** Kafka's Java clients for kafka.mjs. Each line of input is "COMMAND PROPERTIES-FILE ARGUMENTS…", and gets one line of output. */
public class Clients {
  static final ExecutorService threads = Executors.newCachedThreadPool();
  static final List<Future<?>> loads = new ArrayList<>();
  static volatile boolean isStopping;
  static KafkaConsumer<String, String> member;
  static KafkaStreams streams;

  public static void main(String[] args) throws Exception {
    var input = new BufferedReader(new InputStreamReader(System.in));
    try {
      for (String line; (line = input.readLine()) != null; ) {
        var words = line.split(" ");
        var config = new Properties();
        config.load(new FileReader(words[1]));
        System.out.println(String.join(" ", run(words[0], config, Arrays.copyOfRange(words, 2, words.length))));
      }
    } catch (Exception error) {
      error.printStackTrace();
    }
    System.exit(0);
  }

  static List<String> run(String command, Properties config, String[] args) throws Exception {
    switch (command) {
      case "write" -> write(config, args[0], args[1], Integer.parseInt(args[2]), Integer.parseInt(args[3]));
      case "load" -> loads.add(threads.submit(() -> write(config, args[0], args[1], -1, 100)));
      case "stop" -> {
        isStopping = true;
        for (var load : loads) load.get();
        isStopping = false;
      }
      case "count" -> count(config);
      case "close" -> streams.close();
      case "read", "values" -> {
        config.put("isolation.level", args.length > 1 ? args[1] : "read_committed");
        try (var consumer = consumer(config)) {
          consumer.assign(partitions(consumer, args[0]));
          consumer.seekToBeginning(consumer.assignment());
          return read(consumer, args[0], Integer.MAX_VALUE, command.equals("values"));
        }
      }
      case "join" -> {
        config.putAll(Map.of("group.id", args[1], "group.protocol", args[2], "auto.offset.reset", args[3], "max.poll.records", "37"));
        member = consumer(config);
        member.subscribe(List.of(args[0]));
        var records = read(member, args[0], Integer.parseInt(args[4]), false);
        for (var partition : member.assignment()) member.position(partition);
        member.commitSync();
        return records;
      }
      case "leave" -> member.close();
      default -> administer(command, config, args);
    }
    return List.of();
  }

  static void administer(String command, Properties config, String[] args) throws Exception {
    try (var admin = Admin.create(config)) {
      switch (command) {
        case "grow" -> admin.createPartitions(Map.of(args[0], NewPartitions.increaseTo(Integer.parseInt(args[1])))).all().get();
        case "set" -> {
          var change = new AlterConfigOp(new ConfigEntry(args[1], args[2]), AlterConfigOp.OpType.SET);
          admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.TOPIC, args[0]), List.of(change))).all().get();
        }
        case "allow", "deny", "undeny" -> {
          var pattern = new ResourcePattern(ResourceType.fromString(args[1]), args[2], PatternType.LITERAL);
          var permission = command.equals("allow") ? AclPermissionType.ALLOW : AclPermissionType.DENY;
          var entry = new AccessControlEntry("User:reader", "*", AclOperation.fromString(args[0]), permission);
          var binding = new AclBinding(pattern, entry);
          if (command.equals("undeny")) admin.deleteAcls(List.of(binding.toFilter())).all().get();
          else admin.createAcls(List.of(binding)).all().get();
        }
        default -> throw new IllegalArgumentException(command);
      }
    }
  }

  /** Starts counting "words" by key, through a repartition topic. Without a cache, every step of each count goes to "totals". */
  static void count(Properties config) throws IOException {
    config.putAll(Map.of("application.id", "count", "processing.guarantee", "exactly_once_v2", "statestore.cache.max.bytes", "0"));
    config.putAll(Map.of("replication.factor", "3", "commit.interval.ms", "500", "repartition.purge.interval.ms", "2000"));
    config.putAll(Map.of("default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
    config.put("state.dir", Files.createTempDirectory(Path.of("."), "state").toString());
    var builder = new StreamsBuilder();
    KStream<String, String> words = builder.stream("words");
    words.filter((key, value) -> value != null).groupBy((key, value) -> key).count().toStream().mapValues(sum -> "" + sum).to("totals");
    streams = new KafkaStreams(builder.build(), config);
    streams.start();
  }

  /** Writes rounds of 10 records, some of them tombstones; with −1, until "stop". `how` is a codec, or "transactions". */
  static Void write(Properties config, String topic, String how, int rounds, int bytes) throws Exception {
    var isTransactional = how.equals("transactions");
    config.putAll(Map.of("max.request.size", "9000000", "max.block.ms", "600000", "delivery.timeout.ms", "600000", "transaction.timeout.ms", "600000"));
    config.putAll(isTransactional ? Map.of("transactional.id", UUID.randomUUID().toString()) : Map.of("compression.type", how));
    var random = new Random(1);
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
      if (isTransactional) producer.initTransactions();
      for (int round = 0; rounds < 0 ? !isStopping : round < rounds; round++) {
        if (isTransactional) producer.beginTransaction();
        var sends = new ArrayList<Future<?>>();
        for (int i = 0; i < 10; i++) {
          var record = new ProducerRecord<>(topic, "k" + random.nextInt(100), i == 7 ? null : round + "x".repeat(i == 3 ? bytes : 100));
          record.headers().add("index", new byte[] {(byte) i, -1});
          sends.add(producer.send(record));
        }
        for (var send : sends) send.get();
        if (isTransactional && round % 3 == 1) producer.abortTransaction();
        else if (isTransactional) producer.commitTransaction();
        if (rounds < 0) Thread.sleep(200);
      }
    }
    return null;
  }

  static KafkaConsumer<String, String> consumer(Properties config) {
    config.putAll(Map.of("enable.auto.commit", "false", "fetch.max.wait.ms", "50"));
    return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
  }

  static List<TopicPartition> partitions(KafkaConsumer<String, String> consumer, String topic) {
    return consumer.partitionsFor(topic).stream().map(each -> new TopicPartition(topic, each.partition())).toList();
  }

  /** Reads to the end, or a little beyond `limit` records. Each is "PARTITION:OFFSET:KEY:IS-TOMBSTONE:DIGEST-OF-THE-REST", or "KEY=VALUE". */
  static List<String> read(KafkaConsumer<String, String> consumer, String topic, int limit, boolean asValues) throws Exception {
    var ends = new HashMap<>(consumer.endOffsets(partitions(consumer, topic)));
    var found = new ArrayList<String>();
    while (!ends.isEmpty() && found.size() < limit) {
      for (var each : consumer.poll(Duration.ofMillis(100))) {
        var rest = each.timestamp() + " " + each.timestampType() + Arrays.toString(each.headers().toArray()) + each.value();
        var digest = HexFormat.of().formatHex(MessageDigest.getInstance("MD5").digest(rest.getBytes()));
        if (asValues) found.add(each.key() + "=" + each.value());
        else found.add(String.format("%d:%09d:%s:%b:%s", each.partition(), each.offset(), each.key(), each.value() == null, digest));
      }
      ends.entrySet().removeIf(end -> consumer.assignment().contains(end.getKey()) && consumer.position(end.getKey()) >= end.getValue());
    }
    return found;
  }
}
