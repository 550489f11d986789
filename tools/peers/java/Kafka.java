import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.DescribeClusterOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Kafka's Java client. Options: {@code replicas}; all others are topic configs. */
final class Kafka implements Client {
  private static final int CONNECT_TIMEOUT_MS = 5000;

  private String bootstrapServers;
  private Admin admin;
  private List<Integer> brokerIds;

  @Override
  public Map<String, Object> connect(String address) throws Exception {
    if (admin != null) admin.close(Duration.ZERO);
    bootstrapServers = address;
    admin = Admin.create(Map.of("bootstrap.servers", address, "retry.backoff.ms", 10));
    var cluster = admin.describeCluster(new DescribeClusterOptions().timeoutMs(CONNECT_TIMEOUT_MS));
    brokerIds = cluster.nodes().get().stream().map(Node::id).sorted().toList();
    return Map.of("nodes", brokerIds.size());
  }

  @Override
  public void create(String topic, Map<String, String> options) throws Exception {
    int replicas = Integer.parseInt(options.remove("replicas"));
    // The same broker leads every topic, so each JVM keeps the role for which it has compiled its code.
    var assignment = Map.of(0, brokerIds.subList(0, replicas));
    admin.createTopics(List.of(new NewTopic(topic, assignment).configs(options))).all().get();
  }

  @Override
  public Producer producer(String topic, int window) {
    var config = new HashMap<String, Object>();
    config.put("bootstrap.servers", bootstrapServers);
    config.put("acks", "all");
    // The fastest settings found for a closed loop: one request at a time, with everything that is waiting in it.
    // Five small requests in flight (the default) cost the broker more, and the default linger leaves it idle.
    config.put("max.in.flight.requests.per.connection", 1);
    config.put("batch.size", 1_000_000);
    config.put("linger.ms", 0);
    // A new topic has no leader for a moment.
    config.put("retry.backoff.ms", 10);
    var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
    return new Producer() {
      @Override
      public void send(byte[] record, Completion completion) {
        producer.send(new ProducerRecord<>(topic, 0, null, record), (metadata, error) -> completion.complete(error));
      }

      @Override
      public void close() {
        producer.close();
      }
    };
  }

  @Override
  public long count(String topic) throws Exception {
    return offset(topic, OffsetSpec.latest()) - offset(topic, OffsetSpec.earliest());
  }

  @Override
  public void delete(String topic) throws Exception {
    admin.deleteTopics(List.of(topic)).all().get();
  }

  private long offset(String topic, OffsetSpec which) throws Exception {
    var partition = new TopicPartition(topic, 0);
    return admin.listOffsets(Map.of(partition, which)).partitionResult(partition).get().offset();
  }
}
