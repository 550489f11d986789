import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.*;
import java.net.Socket;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.*;
import java.util.regex.Pattern;
import org.apache.rocketmq.client.apis.*;
import org.apache.rocketmq.client.apis.consumer.*;
import org.apache.rocketmq.client.apis.message.*;
import org.apache.rocketmq.client.apis.producer.*;

/** rocketmq-client-java, with its default TLS and a signature. The scenarios run at the same time. */
public class Scenarios {
  static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
  static final Duration LONG = Duration.ofMinutes(10);
  static ClientConfiguration configuration;
  static String[] addresses;
  static String prefix;

  interface Action {
    void run() throws Exception;
  }

  public static void main(String[] args) throws Exception {
    addresses = args[0].split(";");
    prefix = args[1];
    configuration = ClientConfiguration.newBuilder().setEndpoints(addresses[0]).setRequestTimeout(Duration.ofMinutes(1))
        .setCredentialProvider(new StaticSessionCredentialsProvider("alice", "secret")).build();
    List<Action> scenarios = List.of(Scenarios::fields, Scenarios::invisibleTime, Scenarios::filters, Scenarios::fifo,
        Scenarios::push, Scenarios::delays, Scenarios::priorities, Scenarios::transactions);
    var threads = scenarios.stream().map(scenario -> new Thread(() -> {
      try {
        scenario.run();
      } catch (Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
      }
    })).toList();
    threads.forEach(Thread::start);
    for (Thread thread : threads) thread.join();
    System.out.flush();
    Runtime.getRuntime().halt(0);
  }

  static void fields() throws Exception {
    String topic = topic(prefix + "fields", "NORMAL", 1);
    try (Producer producer = producer(topic); SimpleConsumer consumer = consumer(topic, topic, FilterExpression.SUB_ALL)) {
      SendReceipt sent = producer.send(message(topic, "grüß").setTag("tag").setKeys("k1", "k2").addProperty("a", "b; c").build());
      byte[] large = new byte[3_000_000];
      new Random(1).nextBytes(large);
      producer.sendAsync(message(topic, "x").setBody(large).build()).get();
      List<MessageView> read = take(consumer, 2, 1);
      MessageView got = read.get(0);
      say("fields", got.getTopic(), text(got).equals("grüß"), got.getTag(), got.getKeys(), got.getProperties(), got.getDeliveryAttempt());
      say("fields absent", got.getMessageGroup(), got.getDeliveryTimestamp(), got.getPriority());
      say("fields id", got.getMessageId().equals(sent.getMessageId()), !got.getBornHost().isEmpty());
      say("fields large", read.get(1).getBody().equals(java.nio.ByteBuffer.wrap(large)));
      say("ack", outcome(() -> consumer.ack(got)), outcome(() -> consumer.ack(got)));
      say("refuse a reserved property", outcome(() -> producer.send(message(topic, "x").addProperty("TAGS", "a").build())));
      say("refuse another type", outcome(() -> producer.send(message(topic, "x").setMessageGroup("a").build())));
      say("refuse a long invisible time", outcome(() -> consumer.receive(1, Duration.ofHours(13))));
      say("receive nothing", consumer.receive(1, LONG));
    }
  }

  static void invisibleTime() throws Exception {
    String topic = topic(prefix + "invisible", "NORMAL", 1);
    Producer producer = producer(topic);
    SimpleConsumer consumer = consumer(topic, topic, FilterExpression.SUB_ALL);
    producer.send(message(topic, "first").build());
    MessageView first = take(consumer, 1, 1).get(0);
    producer.send(message(topic, "second").build());
    say("invisible while held", texts(take(consumer, 1, 8)));
    consumer.changeInvisibleDuration(first, Duration.ofMillis(100));
    MessageView again = take(consumer, 1, 1).get(0);
    say("invisible again", again.getTopic(), text(again), again.getDeliveryAttempt(), again.getMessageId().equals(first.getMessageId()));
    say("invisible old handle", outcome(() -> consumer.ack(first)));
    consumer.changeInvisibleDuration(again, LONG);
    say("invisible new handle", outcome(() -> consumer.ack(again)));
  }

  static void filters() throws Exception {
    String topic = topic(prefix + "filters", "NORMAL", 1);
    Producer producer = producer(topic);
    var byTag = consumer(topic, topic + "-tag", new FilterExpression("a || c"));
    var bySql = consumer(topic, topic + "-sql", new FilterExpression("n > 1 AND TAGS <> 'c'", FilterExpressionType.SQL92));
    for (int n = 0; n < 5; n++) producer.send(message(topic, "" + n).setTag("" + "abcba".charAt(n)).addProperty("n", "" + n).build());
    say("filter by tag", texts(take(byTag, 3, 8)));
    say("filter by SQL", texts(take(bySql, 2, 8)));
  }

  static void fifo() throws Exception {
    String topic = topic(prefix + "fifo", "FIFO", 4);
    String deadLetters = group(topic, true);
    Producer producer = producer(topic);
    for (String text : List.of("1", "bad", "3")) producer.send(message(topic, text).setMessageGroup("a").build());
    List<String> seen = pushed(topic, view -> !text(view).equals("bad"));
    until(() -> seen.contains("3#1"));
    say("fifo", seen);
    MessageView dead = take(consumer(deadLetters, topic + "-reader", FilterExpression.SUB_ALL), 1, 1).get(0);
    say("fifo dead letter", dead.getTopic(), text(dead), dead.getMessageGroup());
  }

  static void push() throws Exception {
    String topic = topic(prefix + "push", "NORMAL", 4);
    String deadLetters = group(topic, false);
    Producer producer = producer(topic);
    List<String> seen = pushed(topic, view -> !text(view).equals("bad") && (!text(view).equals("once") || view.getDeliveryAttempt() > 1));
    for (String text : List.of("a", "b", "once", "bad")) producer.send(message(topic, text).build());
    say("push dead letter", texts(take(consumer(deadLetters, topic + "-reader", FilterExpression.SUB_ALL), 1, 1)));
    until(() -> seen.size() >= 6);
    say("push", seen.stream().sorted().toList());
  }

  static void delays() throws Exception {
    String topic = topic(prefix + "delays", "DELAY", 1);
    Producer producer = producer(topic);
    long due = System.currentTimeMillis() + 3000;
    producer.send(message(topic, "much later").setDeliveryTimestamp(due + LONG.toMillis()).build());
    String handle = producer.send(message(topic, "later").setDeliveryTimestamp(due).build()).getRecallHandle();
    MessageView got = take(consumer(topic, topic, FilterExpression.SUB_ALL), 1, 1).get(0);
    // RocketMQ rounds down to the second.
    say("delay", text(got), got.getDeliveryTimestamp().get() == due, System.currentTimeMillis() >= due - 1000);
    say("delay has a recall handle", !handle.isEmpty());
  }

  static void priorities() throws Exception {
    String topic = topic(prefix + "priorities", "PRIORITY", 4);
    Producer producer = producer(topic);
    for (int priority : List.of(1, 9, 0, 2)) producer.send(message(topic, "x").setPriority(priority).build());
    say("priority", take(consumer(topic, topic, FilterExpression.SUB_ALL), 4, 1).stream().map(view -> view.getPriority().get()).toList());
  }

  static void transactions() throws Exception {
    String topic = topic(prefix + "transactions", "TRANSACTION", 1);
    Set<String> checked = ConcurrentHashMap.newKeySet();
    Producer producer = PROVIDER.newProducerBuilder().setClientConfiguration(configuration).setTopics(topic).setTransactionChecker(view -> {
      checked.add(text(view));
      return text(view).contains("commit") ? TransactionResolution.COMMIT : TransactionResolution.ROLLBACK;
    }).build();
    for (String text : List.of("rollback", "commit", "late rollback", "late commit")) {
      Transaction transaction = producer.beginTransaction();
      producer.send(message(topic, text).build(), transaction);
      if (text.equals("commit")) transaction.commit();
      if (text.equals("rollback")) transaction.rollback();
    }
    until(() -> checked.contains("late rollback"));
    // RocketMQ may commit a message twice.
    Set<String> seen = new TreeSet<>();
    for (var consumer = consumer(topic, topic, FilterExpression.SUB_ALL); seen.size() < 2; ) seen.addAll(texts(take(consumer, 1, 8)));
    say("transactions", seen);
  }

  /** A request of the classic protocol. Returns whether it succeeded. */
  static boolean remoting(String address, int code, String fields, String body) throws IOException {
    byte[] header = ("{'code':" + code + ",'language':'JAVA','version':413,'opaque':1,'flag':0,'extFields':{" + fields + "}}")
        .replace('\'', '"').getBytes(UTF_8);
    try (var socket = new Socket(address.split(":")[0], Integer.parseInt(address.split(":")[1]))) {
      var out = new DataOutputStream(socket.getOutputStream());
      out.writeInt(4 + header.length + body.length());
      out.writeInt(header.length);
      out.write(header);
      out.writeBytes(body.replace('\'', '"'));
      var in = new DataInputStream(socket.getInputStream());
      return new String(in.readNBytes(in.readInt()), UTF_8).contains("\"code\":0");
    }
  }

  static String topic(String name, String type, int queues) throws Exception {
    String fields = "'topic':'%s','defaultTopic':'TBW102','topicFilterType':'SINGLE_TAG','order':'false','perm':'6',"
        + "'readQueueNums':'%d','writeQueueNums':'%d','attributes':'+message.type=%s'";
    if (!remoting(addresses[1], 17, fields.formatted(name, queues, queues, type), "")) throw new IOException("cannot create " + name);
    while (!remoting(addresses[2], 105, "'topic':'" + name + "'", "")) Thread.sleep(100);
    return name;
  }

  /** A group with one retry, after 100 ms. Returns its dead-letter topic. */
  static String group(String name, boolean isOrdered) throws Exception {
    String body = "{'groupName':'%s','consumeMessageOrderly':%b,'retryMaxTimes':1,"
        + "'groupRetryPolicy':{'type':'CUSTOMIZED','customizedRetryPolicy':{'next':[100,100,100,100]}}}";
    if (!remoting(addresses[1], 200, "", body.formatted(name, isOrdered))) throw new IOException("cannot create " + name);
    return topic("%DLQ%" + name, "NORMAL", 1);
  }

  static Producer producer(String topic) throws ClientException {
    return PROVIDER.newProducerBuilder().setClientConfiguration(configuration).setTopics(topic).build();
  }

  static SimpleConsumer consumer(String topic, String group, FilterExpression filter) throws ClientException {
    return PROVIDER.newSimpleConsumerBuilder().setClientConfiguration(configuration).setConsumerGroup(group)
        .setAwaitDuration(Duration.ofSeconds(5)).setSubscriptionExpressions(Map.of(topic, filter)).build();
  }

  /** Starts a push consumer. Returns what it has been given. */
  static List<String> pushed(String topic, Predicate<MessageView> isConsumed) throws ClientException {
    List<String> seen = new CopyOnWriteArrayList<>();
    PROVIDER.newPushConsumerBuilder().setClientConfiguration(configuration).setConsumerGroup(topic)
        .setSubscriptionExpressions(Map.of(topic, FilterExpression.SUB_ALL)).setMessageListener(view -> {
          seen.add(text(view) + "#" + view.getDeliveryAttempt());
          return isConsumed.test(view) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE;
        }).build();
    return seen;
  }

  static List<MessageView> take(SimpleConsumer consumer, int count, int batchSize) throws ClientException {
    List<MessageView> messages = new ArrayList<>();
    while (messages.size() < count) messages.addAll(consumer.receive(batchSize, LONG));
    return messages;
  }

  static MessageBuilder message(String topic, String text) {
    return PROVIDER.newMessageBuilder().setTopic(topic).setBody(text.getBytes(UTF_8));
  }

  static String text(MessageView view) {
    return UTF_8.decode(view.getBody()).toString();
  }

  static List<String> texts(List<MessageView> views) {
    return views.stream().map(Scenarios::text).toList();
  }

  static String outcome(Action action) {
    try {
      action.run();
      return "accepted";
    } catch (Exception error) {
      var code = Pattern.compile("response-code=(\\d+)").matcher("" + error.getMessage());
      return error.getClass().getSimpleName() + (code.find() ? " " + code.group(1) : "");
    }
  }

  static void until(BooleanSupplier holds) throws InterruptedException {
    while (!holds.getAsBoolean()) Thread.sleep(20);
  }

  static void say(String name, Object... values) {
    System.out.println(name + ": " + String.join(" ", Arrays.stream(values).map(String::valueOf).toList()));
  }
}
