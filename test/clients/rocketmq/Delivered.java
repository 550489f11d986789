import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.*;
import java.util.concurrent.*;
import java.util.function.Consumer;
import org.apache.rocketmq.client.consumer.*;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.message.*;

/** Prints every property with which each kind of message arrives. A message's body names its kind. */
@SuppressWarnings("deprecation")
public class Delivered {
  static final int PATIENCE_MS = 120_000;
  static final Map<String, String> SEEN = new ConcurrentSkipListMap<>();
  /** The properties that the client adds to a pulled message. */
  static final Set<String> OF_CLIENT = Set.of("MIN_OFFSET", "MAX_OFFSET", "CONSUME_START_TIME");
  static String nameServers;
  static String topic;
  static TransactionMQProducer producer;

  public static void main(String[] args) {
    System.setProperty("rocketmq.log.level", "OFF");
    nameServers = args[0];
    topic = args[1] + "topic";
    try {
      run(args[1] + "group");
    } catch (Throwable error) {
      error.printStackTrace();
      System.err.println("arrived: " + SEEN.keySet());
      Runtime.getRuntime().halt(1);
    }
    SEEN.forEach((kind, properties) -> System.out.println(kind + ": " + properties));
    Runtime.getRuntime().halt(0);
  }

  static void run(String group) throws Exception {
    startProducer(group + "-producer");
    producer.setDefaultTopicQueueNums(1);
    send("plain", message -> {});
    var consumer = new DefaultMQPushConsumer(group);
    consumer.setMaxReconsumeTimes(2);
    consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
      MessageExt message = messages.get(0);
      note("", message);
      context.setDelayLevelWhenNextConsume(kindOf(message).equals("failing at once") ? -1 : 1);
      return kindOf(message).startsWith("failing") ? ConsumeConcurrentlyStatus.RECONSUME_LATER : ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
    });
    start(consumer, topic, "tag");
    var orderly = new DefaultMQPushConsumer(group + "-orderly");
    orderly.setMaxReconsumeTimes(0);
    orderly.registerMessageListener((MessageListenerOrderly) (messages, context) -> ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT);

    send("without waiting", message -> message.setWaitStoreMsgOK(false));
    send("delay level", message -> message.setDelayTimeLevel(1));
    send("delay level 0", message -> message.setDelayTimeLevel(0));
    send("timer in seconds", message -> message.setDelayTimeSec(2));
    send("timer in milliseconds", message -> message.setDelayTimeMs(2000));
    send("timer at a time", message -> message.setDeliverTimeMs(System.currentTimeMillis() + 15_000));
    send("timer in the past", message -> message.setDeliverTimeMs(System.currentTimeMillis() - 60_000));
    send("failing", message -> {});
    send("failing at once", message -> {});
    send("failing after a timer", message -> message.setDelayTimeSec(2));
    send("ordered", message -> message.setTags("ordered"));
    producer.send(List.of(messageOf("first of a batch"), messageOf("second of a batch")));
    for (String kind : List.of("committed", "checked", "failing after a commit")) producer.sendMessageInTransaction(messageOf(kind), null);
    start(orderly, topic, "ordered");

    // Each message but the ordered one, the question about one, and two retries of three.
    until(() -> SEEN.size() >= 16 + 1 + 2 * 3);
    readDeadLetters(group, 4);
    readDeadLetters(group + "-orderly", 1);
  }

  static void startProducer(String group) throws Exception {
    producer = new TransactionMQProducer(group);
    producer.setNamesrvAddr(nameServers);
    producer.setSendMsgTimeout(PATIENCE_MS);
    producer.setMqClientApiTimeout(PATIENCE_MS);
    producer.setTransactionListener(new TransactionListener() {
      public LocalTransactionState executeLocalTransaction(Message message, Object argument) {
        return kindOf(message).equals("checked") ? LocalTransactionState.UNKNOW : LocalTransactionState.COMMIT_MESSAGE;
      }

      public LocalTransactionState checkLocalTransaction(MessageExt message) {
        if (kindOf(message).equals("checked")) note("question about ", message);
        return LocalTransactionState.COMMIT_MESSAGE;
      }
    });
    producer.start();
  }

  static void start(DefaultMQPushConsumer consumer, String from, String tag) throws Exception {
    consumer.setNamesrvAddr(nameServers);
    consumer.setMqClientApiTimeout(PATIENCE_MS);
    consumer.setPollNameServerInterval(1000);
    consumer.subscribe(from, tag);
    consumer.start();
  }

  static void readDeadLetters(String group, int count) throws Exception {
    var reader = new DefaultMQPullConsumer(group + "-reader");
    reader.setNamesrvAddr(nameServers);
    reader.setMqClientApiTimeout(PATIENCE_MS);
    reader.start();
    until(() -> {
      try {
        var queue = reader.fetchSubscribeMessageQueues("%DLQ%" + group).iterator().next();
        var letters = reader.pull(queue, "*", 0, 32).getMsgFoundList();
        if (letters == null || letters.stream().map(Delivered::kindOf).distinct().count() < count) return false;
        for (MessageExt letter : letters) note("dead letter of ", letter);
        return true;
      } catch (org.apache.rocketmq.client.exception.MQClientException noTopicYet) {
        return false;
      }
    });
  }

  static Message messageOf(String kind) {
    var message = new Message(topic, "tag", "key", kind.getBytes(UTF_8));
    message.putUserProperty("own", "value");
    return message;
  }

  static String kindOf(Message message) {
    return new String(message.getBody(), UTF_8);
  }

  static void send(String kind, Consumer<Message> change) throws Exception {
    Message message = messageOf(kind);
    change.accept(message);
    producer.send(message);
  }

  static void note(String what, MessageExt message) {
    var properties = new TreeMap<>(message.getProperties());
    properties.keySet().removeAll(OF_CLIENT);
    properties.replaceAll((name, value) -> value.replaceAll("^[0-9A-F]{32,}$", "ID").replaceAll("^\\d{13}$", "TIME"));
    // On a busy machine, a question can overtake any commit, or be asked twice.
    if (kindOf(message).equals("checked")) properties.computeIfPresent("TRANSACTION_CHECK_TIMES", (name, count) -> "COUNT");
    else properties.remove("TRANSACTION_CHECK_TIMES");
    String retry = message.getReconsumeTimes() == 0 ? "" : " after " + message.getReconsumeTimes() + " failures";
    SEEN.putIfAbsent(what + kindOf(message) + retry, properties + " flags " + message.getSysFlag());
  }

  static void until(Callable<Boolean> condition) throws Exception {
    for (long deadline = System.currentTimeMillis() + PATIENCE_MS; !condition.call(); Thread.sleep(300)) {
      if (System.currentTimeMillis() > deadline) throw new TimeoutException();
    }
  }
}
