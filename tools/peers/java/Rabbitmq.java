import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.MessageProperties;
import java.io.IOException;
import java.util.HashSet;
import java.util.Map;
import java.util.NavigableMap;
import java.util.Set;
import java.util.concurrent.ConcurrentSkipListMap;

/**
 * RabbitMQ's Java client for AMQP 0-9-1, with persistent messages and publisher confirms. Options: {@code type}, the
 * x-queue-type; {@code streamPort}, to publish to a stream over the stream protocol instead.
 */
final class Rabbitmq implements Client {
  private final ConnectionFactory factory = new ConnectionFactory();
  private final Set<String> streamTopics = new HashSet<>();
  private Connection admin;
  private RabbitmqStreams streams;

  @Override
  public Map<String, Object> connect(String address) throws Exception {
    if (admin != null) admin.abort();
    // Other AMQP clients read a trailing slash as the default virtual host; this one reads it as an empty name.
    factory.setUri(address.replaceFirst("/$", ""));
    factory.setAutomaticRecoveryEnabled(false);
    admin = factory.newConnection();
    return Map.of("version", admin.getServerProperties().get("version"));
  }

  @Override
  public void create(String topic, Map<String, String> options) throws Exception {
    try (Channel channel = admin.createChannel()) {
      channel.queueDeclare(topic, true, false, false, Map.of("x-queue-type", options.get("type")));
    }
    if (!options.containsKey("streamPort")) return;
    if (streams == null) streams = new RabbitmqStreams(factory, Integer.parseInt(options.get("streamPort")));
    streamTopics.add(topic);
  }

  @Override
  public Producer producer(String topic, int window) throws Exception {
    if (streamTopics.contains(topic)) return streams.producer(topic, window);
    Connection connection = factory.newConnection();
    Channel channel = connection.createChannel();
    var unconfirmed = new ConcurrentSkipListMap<Long, Completion>();
    channel.confirmSelect();
    channel.addConfirmListener(
        (tag, multiple) -> complete(unconfirmed.subMap(multiple ? 0 : tag, true, tag, true), null),
        (tag, multiple) ->
            complete(unconfirmed.subMap(multiple ? 0 : tag, true, tag, true), new IOException("basic.nack")));
    channel.addShutdownListener(cause -> complete(unconfirmed, cause));
    return new Producer() {
      @Override
      public void send(byte[] record, Completion completion) throws IOException {
        unconfirmed.put(channel.getNextPublishSeqNo(), completion);
        channel.basicPublish("", topic, MessageProperties.MINIMAL_PERSISTENT_BASIC, record);
      }

      @Override
      public void close() {
        connection.abort();
      }
    };
  }

  private static void complete(NavigableMap<Long, Completion> messages, Throwable error) {
    for (var entry = messages.pollFirstEntry(); entry != null; entry = messages.pollFirstEntry()) {
      entry.getValue().complete(error);
    }
  }

  @Override
  public long count(String topic) throws Exception {
    if (streamTopics.contains(topic)) return streams.count(topic);
    try (Channel channel = admin.createChannel()) {
      return channel.messageCount(topic);
    }
  }

  @Override
  public void delete(String topic) throws Exception {
    streamTopics.remove(topic);
    try (Channel channel = admin.createChannel()) {
      channel.queueDelete(topic);
    }
  }
}
