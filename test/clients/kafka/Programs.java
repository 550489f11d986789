import java.time.Duration;
import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.*;

/** Performs the steps of programs.mjs. A program's name is that of its topic, its group and its transactional id. */
@SuppressWarnings("removal")
public class Programs implements Driver.Program {
  /** The moment from which records count their minutes. It is recent enough for the default retention. */
  static final long EPOCH = System.currentTimeMillis() - 3 * 3_600_000;
  static final int PATIENCE_MS = 60_000;
  static final int DELIVERY_LIMIT = 5;
  static String servers;
  static Admin admin;
  static KafkaProducer<String, String> plain;

  final String name;
  final TopicPartition partition;
  KafkaProducer<String, String> transactional;
  KafkaShareConsumer<String, String> sharing;
  ConsumerRecords<String, String> held = ConsumerRecords.empty();

  Programs(String name) {
    this.name = name;
    this.partition = new TopicPartition(name, 0);
  }

  public static void main(String[] args) throws Exception {
    servers = String.join(",", args);
    admin = Admin.create(config(Map.of()));
    plain = producer(Map.of());
    Driver.serve(Programs::new);
  }

  static Map<String, Object> config(Map<String, Object> more) {
    var config = new HashMap<String, Object>(more);
    config.putAll(Map.of("bootstrap.servers", servers, "enable.metrics.push", false));
    return config;
  }

  static KafkaProducer<String, String> producer(Map<String, Object> more) {
    return new KafkaProducer<>(config(more), new StringSerializer(), new StringSerializer());
  }

  /** Transaction markers have the broker's time. */
  static String minutesOf(long timestamp) {
    long minutes = (timestamp - EPOCH) / 60_000;
    return timestamp < 0 ? "no time" : minutes >= 180 ? "now" : minutes + "min";
  }

  @Override
  public Object perform(Driver.Step step) throws Exception {
    long offset = step.number("offset");
    switch (step.op()) {
      case "start" -> {
        var topic = new NewTopic(name, Optional.of(1), Optional.empty());
        if (step.text("config") != null) topic.configs(Map.of(step.text("config").split(":")[0], step.text("config").split(":")[1]));
        // The shared admin client sends one request at a time to a node, and counts the wait for its turn towards the timeout.
        synchronized (Programs.class) {
          admin.createTopics(List.of(topic)).all().get();
        }
        awaitLeader();
      }
      case "kill" -> awaitLeader();
      case "send" -> {
        return send(step);
      }
      case "end transaction" -> endTransaction(step.text("how"));
      case "list" -> {
        var spec = switch (step.text("what")) {
          case "earliest" -> OffsetSpec.earliest();
          case "latest" -> OffsetSpec.latest();
          case "max" -> OffsetSpec.maxTimestamp();
          default -> OffsetSpec.forTimestamp(EPOCH + step.number("minutes") * 60_000L);
        };
        var found = list(spec, IsolationLevel.valueOf(step.text("isolation").toUpperCase()));
        return found.offset() + " " + minutesOf(found.timestamp());
      }
      case "delete records" -> {
        var deleted = admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(offset)));
        return deleted.lowWatermarks().get(partition).get().lowWatermark();
      }
      case "set offset" -> admin.alterConsumerGroupOffsets(name, Map.of(partition, new OffsetAndMetadata(offset))).all().get();
      case "offset" -> {
        var committed = admin.listConsumerGroupOffsets(name).partitionsToOffsetAndMetadata().get().get(partition);
        return committed == null ? "no offset" : committed.offset();
      }
      case "delete group" -> admin.deleteConsumerGroups(List.of(name)).all().get();
      case "consume" -> {
        return consume(step);
      }
      case "acquire" -> acquire();
      case "share" -> {
        return share(step.is("acceptsAll"));
      }
      case "end" -> {
        if (sharing != null) sharing.close();
        if (transactional != null) transactional.close(Duration.ZERO);
      }
      default -> throw new IllegalArgumentException(step.op());
    }
    return null;
  }

  ListOffsetsResult.ListOffsetsResultInfo list(OffsetSpec spec, IsolationLevel isolation) throws Exception {
    return admin.listOffsets(Map.of(partition, spec), new ListOffsetsOptions(isolation)).all().get().get(partition);
  }

  long end(IsolationLevel isolation) throws Exception {
    return list(OffsetSpec.latest(), isolation).offset();
  }

  void awaitLeader() throws Exception {
    for (long deadline = System.currentTimeMillis() + PATIENCE_MS; ; Thread.sleep(200)) {
      try {
        end(IsolationLevel.READ_UNCOMMITTED);
        return;
      } catch (ExecutionException error) {
        if (!(error.getCause() instanceof RetriableException) || System.currentTimeMillis() > deadline) throw error;
      }
    }
  }

  long send(Driver.Step step) throws Exception {
    if (step.is("begins")) {
      if (transactional == null) {
        transactional = producer(Map.of("transactional.id", name, "transaction.timeout.ms", 600_000));
        transactional.initTransactions();
      }
      transactional.beginTransaction();
    }
    String value = step.text("value") + " ".repeat(step.number("padding"));
    var record = new ProducerRecord<>(name, 0, EPOCH + step.number("minutes") * 60_000L, step.text("key"), value);
    long offset = (step.is("isTransactional") ? transactional : plain).send(record).get().offset();
    if (step.text("offset") != null) {
      var offsets = Map.of(partition, new OffsetAndMetadata(step.number("offset")));
      transactional.sendOffsetsToTransaction(offsets, new ConsumerGroupMetadata(name));
    }
    return offset;
  }

  /** Returns once the markers are written, which Kafka does after it has answered. */
  void endTransaction(String how) throws Exception {
    try {
      if (how.equals("fence")) admin.fenceProducers(List.of(name)).all().get();
      if (how.equals("abort")) transactional.abortTransaction();
      else transactional.commitTransaction();
    } catch (KafkaException error) {
      transactional.close(Duration.ZERO);
      transactional = null;
      throw error;
    } finally {
      while (admin.describeTransactions(List.of(name)).all().get().get(name).state().name().startsWith("PREPARE")) Thread.sleep(50);
    }
  }

  /** Joins the group, reads to the end of the partition, and commits that. */
  Object consume(Driver.Step step) throws Exception {
    long end = end(IsolationLevel.READ_UNCOMMITTED);
    var config = config(Map.of(
        "group.id", name,
        "group.protocol", step.text("protocol"),
        "auto.offset.reset", step.text("reset"),
        "isolation.level", step.text("isolation"),
        "enable.auto.commit", false,
        "fetch.max.wait.ms", 100));
    var seen = new ArrayList<String>();
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(name));
      for (long deadline = System.currentTimeMillis() + PATIENCE_MS; System.currentTimeMillis() < deadline; ) {
        for (var record : consumer.poll(Duration.ofMillis(200))) seen.add(record.offset() + ":" + record.value().trim());
        if (consumer.assignment().isEmpty() || consumer.position(partition) != end) continue;
        consumer.commitSync(Map.of(partition, new OffsetAndMetadata(end)));
        return seen;
      }
    }
    return seen + " and no end";
  }

  long sendMarker() throws Exception {
    return plain.send(new ProducerRecord<>(name, 0, EPOCH + 100 * 60_000L, "a", "marker")).get().offset();
  }

  void joinShareGroup() throws Exception {
    String group = name + "-share";
    var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
    admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), List.of(earliest))).all().get();
    var config = config(Map.of("group.id", group, "share.acknowledgement.mode", "explicit", "fetch.max.wait.ms", 100));
    sharing = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    sharing.subscribe(List.of(name));
  }

  void acquire() throws Exception {
    sendMarker();
    joinShareGroup();
    for (long deadline = System.currentTimeMillis() + PATIENCE_MS; held.isEmpty() && System.currentTimeMillis() < deadline; ) {
      held = sharing.poll(Duration.ofMillis(200));
    }
  }

  /**
   * Releases what `acquire` holds, and then finishes every record. By its offset, a record is accepted, rejected, released once or released
   * until its limit. Returns the delivery counts that each offset came with; with `acceptsAll`, only the offsets.
   */
  Object share(boolean acceptsAll) throws Exception {
    if (sharing == null) joinShareGroup();
    var unfinished = new HashSet<>(Set.of(sendMarker()));
    for (var record : held) {
      unfinished.add(record.offset());
      sharing.acknowledge(record, AcknowledgeType.RELEASE);
    }
    var counts = new TreeMap<Long, String>();
    for (long deadline = System.currentTimeMillis() + PATIENCE_MS; !unfinished.isEmpty() && System.currentTimeMillis() < deadline; ) {
      for (var record : sharing.poll(Duration.ofMillis(200))) {
        int count = record.deliveryCount().get();
        long plan = acceptsAll ? 0 : record.offset() % 4;
        boolean releases = plan == 3 || (plan == 2 && count == 1);
        counts.merge(record.offset(), "" + count, String::concat);
        sharing.acknowledge(record, releases ? AcknowledgeType.RELEASE : plan == 1 ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT);
        if (releases && count < DELIVERY_LIMIT) unfinished.add(record.offset());
        else unfinished.remove(record.offset());
      }
    }
    return acceptsAll ? counts.keySet() : counts;
  }
}
