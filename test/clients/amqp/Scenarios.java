import com.rabbitmq.client.*;
import com.rabbitmq.client.AMQP.BasicProperties;
import java.io.IOException;
import java.math.BigDecimal;
import java.util.*;
import java.util.concurrent.*;

/** RabbitMQ's Java client: the six patterns, confirms, transactions, dead letters, delay, its header types and its errors. */
public class Scenarios {
  interface Steps {
    Object run(Channel channel, String name) throws Exception;
  }

  static String[] addresses;
  static String prefix;
  static final List<Connection> connections = new ArrayList<>();

  /** A channel on a new connection, to the next node. */
  static Channel connect() throws Exception {
    var factory = new ConnectionFactory();
    factory.setUri("amqp://" + addresses[connections.size() % addresses.length]);
    factory.setAutomaticRecoveryEnabled(false);
    factory.setHandshakeTimeout(120_000);
    connections.add(factory.newConnection());
    return connections.get(connections.size() - 1).createChannel();
  }

  static void scenario(String name, Steps steps) throws Exception {
    Object result;
    try {
      result = steps.run(connect(), prefix + name);
    } catch (IOException error) {
      if (!(error.getCause() instanceof ShutdownSignalException signal)) throw error;
      if (!(signal.getReason() instanceof AMQP.Channel.Close close)) throw error;
      result = close.getReplyCode() + " " + close.getReplyText();
    }
    System.out.println(name + ": " + result);
    for (var connection : connections) connection.abort();
    connections.clear();
  }

  static void fill(Channel channel, String queue, Map<String, Object> arguments, String... bodies) throws Exception {
    channel.queueDeclare(queue, true, false, false, arguments);
    channel.confirmSelect();
    for (var body : bodies) channel.basicPublish("", queue, MessageProperties.PERSISTENT_BASIC, body.getBytes());
    channel.waitForConfirmsOrDie();
  }

  static BlockingQueue<Delivery> subscribe(Channel channel, String queue, boolean autoAck) throws IOException {
    var deliveries = new LinkedBlockingQueue<Delivery>();
    channel.basicConsume(queue, autoAck, (tag, delivery) -> deliveries.add(delivery), tag -> {});
    return deliveries;
  }

  /** A star marks a redelivery. */
  static String text(Delivery delivery) {
    return new String(delivery.getBody()) + (delivery.getEnvelope().isRedeliver() ? "*" : "");
  }

  static List<String> take(BlockingQueue<Delivery> deliveries, int count) throws InterruptedException {
    var texts = new ArrayList<String>();
    while (texts.size() < count) texts.add(text(deliveries.take()));
    return texts;
  }

  /** What a subscriber on another connection gets for each binding key. A last message with its own binding ends the list. */
  static Object routed(Channel channel, String exchange, String type, String... keys) throws Exception {
    channel.exchangeDeclare(exchange, type);
    var subscriptions = new ArrayList<BlockingQueue<Delivery>>();
    for (var key : keys) {
      var subscriber = connect();
      var queue = subscriber.queueDeclare().getQueue();
      for (var each : List.of(key, "end")) subscriber.queueBind(queue, exchange, each);
      subscriptions.add(subscribe(subscriber, queue, true));
    }
    for (var key : List.of("a.info", "a.error", "b.c.error", "end")) channel.basicPublish(exchange, key, null, key.getBytes());
    var received = new ArrayList<List<String>>();
    for (var deliveries : subscriptions) {
      var texts = new ArrayList<String>();
      for (var next = text(deliveries.take()); !next.equals("end"); next = text(deliveries.take())) texts.add(next);
      received.add(texts);
    }
    return received;
  }

  public static void main(String[] args) throws Exception {
    addresses = args[0].split(",");
    prefix = args[1];
    try {
      run();
    } finally {
      for (var connection : connections) connection.abort();
    }
  }

  static void run() throws Exception {
    scenario("simple", (channel, queue) -> {
      fill(channel, queue, null, "a", "", "c");
      return take(subscribe(connect(), queue, true), 3);
    });
    scenario("work queue", (channel, queue) -> {
      fill(channel, queue, Map.of("x-queue-type", "quorum"), "a", "b");
      Channel first = connect(), second = connect();
      first.basicQos(1);
      var held = subscribe(first, queue, false).take();
      var deliveries = subscribe(second, queue, false);
      var other = deliveries.take();
      first.close();
      var again = deliveries.take();
      return List.of(text(held), text(other), text(again), again.getProperties().getHeaders().get("x-delivery-count"));
    });
    scenario("publish and subscribe", (channel, name) -> routed(channel, name, "fanout", "", "any"));
    scenario("routing", (channel, name) -> routed(channel, name, "direct", "a.error", "none"));
    scenario("topics", (channel, name) -> routed(channel, name, "topic", "*.error", "#.error", "a.*"));
    scenario("rpc", (channel, queue) -> {
      fill(channel, queue, null);
      channel.basicConsume(queue, true, (tag, request) -> {
        var properties = new BasicProperties.Builder().correlationId(request.getProperties().getCorrelationId()).build();
        channel.basicPublish("", request.getProperties().getReplyTo(), properties, text(request).toUpperCase().getBytes());
      }, tag -> {});
      return new RpcClient(new RpcClientParams().channel(connect()).exchange("").routingKey(queue)).stringCall("ping");
    });
    scenario("confirms", (channel, queue) -> {
      fill(channel, queue, Map.of("x-max-length", 1, "x-overflow", "reject-publish"), "a");
      var returned = new CompletableFuture<Integer>();
      channel.addReturnListener(message -> returned.complete(message.getReplyCode()));
      channel.basicPublish("", queue, null, null);
      var isFullAccepted = channel.waitForConfirms();
      channel.basicPublish("", queue + "-missing", true, null, null);
      return List.of(isFullAccepted, channel.waitForConfirms(), returned.get());
    });
    scenario("transactions", (channel, queue) -> {
      fill(channel, queue, null, "a");
      var worker = connect();
      worker.txSelect();
      worker.basicPublish("", queue, null, "rolled back".getBytes());
      worker.txRollback();
      worker.basicAck(worker.basicGet(queue, false).getEnvelope().getDeliveryTag(), false);
      worker.basicPublish("", queue, null, "A".getBytes());
      worker.txCommit();
      worker.close();
      return List.of(channel.messageCount(queue), take(subscribe(channel, queue, true), 1));
    });
    scenario("ttl and dead letters", (channel, queue) -> {
      fill(channel, queue + "-dead", null);
      fill(channel, queue, Map.of("x-message-ttl", 50, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", queue + "-dead"), "a");
      var letter = subscribe(connect(), queue + "-dead", true).take();
      var death = new TreeMap<Object, Object>((Map<?, ?>) ((List<?>) letter.getProperties().getHeaders().get("x-death")).get(0));
      death.put("time", death.get("time").getClass().getSimpleName());
      return text(letter) + " " + death;
    });
    scenario("delay", (channel, name) -> {
      fill(channel, name, null);
      channel.exchangeDeclare(name, "x-delayed-message", true, false, Map.of("x-delayed-type", "fanout"));
      channel.queueBind(name, name, "");
      var publisher = connect();
      publisher.txSelect();
      publisher.basicPublish(name, "", new BasicProperties.Builder().headers(Map.of("x-delay", 300)).build(), "later".getBytes());
      publisher.basicPublish(name, "", null, "now".getBytes());
      publisher.txCommit();
      var deliveries = subscribe(channel, name, true);
      Delivery first = deliveries.take(), second = deliveries.take();
      return List.of(text(first), text(second)) + " " + second.getProperties().getHeaders().get("x-delay");
    });
    scenario("header types", (channel, queue) -> {
      fill(channel, queue, null);
      var values = List.of((byte) -1, (short) -2, -3, Long.MIN_VALUE, 0.5f, 0.25, new BigDecimal("1.50"), true, Map.of("k", List.of()));
      channel.basicPublish("", queue, new BasicProperties.Builder().headers(Map.of("values", values)).build(), new byte[300_000]);
      var delivery = subscribe(connect(), queue, true).take();
      return List.of(values.equals(delivery.getProperties().getHeaders().get("values")), delivery.getBody().length);
    });
    scenario("missing queue", (channel, queue) -> channel.queueDeclarePassive(queue));
    scenario("inequivalent declaration", (channel, queue) -> {
      fill(channel, queue, Map.of("x-max-length", 1));
      fill(channel, queue, Map.of("x-max-length", 1L));
      return channel.queueDeclare(queue, true, false, false, Map.of("x-max-length", 2));
    });
  }
}
