import java.util.*;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.*;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.exception.OffsetNotFoundException;
import org.apache.rocketmq.client.impl.MQClientAPIImpl;
import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.remoting.protocol.header.*;

/** Performs the steps of programs.mjs. A program's name is that of its topic and of its group. */
@SuppressWarnings("deprecation")
public class Programs implements Driver.Program {
  static final int TIMEOUT_MS = 20_000;
  /** Covers a queue lock that a member could not give back, which lasts a minute. */
  static final int PATIENCE_MS = 120_000;
  static String nameServers;
  static DefaultMQProducer producer;
  static DefaultMQPullConsumer puller;
  static MQClientInstance instance;
  static MQClientAPIImpl api;
  static String brokerName;

  final String name;
  final Map<Integer, DefaultMQPushConsumer> members = new HashMap<>();
  /** The numbers of the messages that were consumed from each queue, in the order of their first consumption. */
  final Map<Integer, Set<Integer>> consumed = new TreeMap<>();
  final Set<Integer> failed = ConcurrentHashMap.newKeySet();
  boolean isOrderly;
  int sent;

  Programs(String name) {
    this.name = name;
  }

  public static void main(String[] args) throws Exception {
    System.setProperty("rocketmq.log.level", "OFF");
    System.setProperty("rocketmq.client.rebalance.waitInterval", "2000");
    nameServers = String.join(";", args);
    producer = configured(new DefaultMQProducer("producers"), "shared");
    producer.setSendMsgTimeout(TIMEOUT_MS);
    producer.start();
    puller = configured(new DefaultMQPullConsumer("pullers"), "shared");
    puller.start();
    // The members of all programs share two client instances, each of which would stop with its last user.
    for (int member = 0; member < 2; member++) configured(new DefaultMQProducer("keepers"), "member" + member).start();
    instance = producer.getDefaultMQProducerImpl().getMqClientFactory();
    api = instance.getMQClientAPIImpl();
    brokerName = retried(() -> new TreeSet<>(api.getBrokerClusterInfo(TIMEOUT_MS).getBrokerAddrTable().keySet()).first());
    Driver.serve(Programs::new);
  }

  static <Client extends ClientConfig> Client configured(Client client, String instanceName) {
    client.setNamesrvAddr(nameServers);
    client.setInstanceName(instanceName);
    client.setPollNameServerInterval(2000);
    client.setHeartbeatBrokerInterval(2000);
    client.setPersistConsumerOffsetInterval(1000);
    client.setMqClientApiTimeout(TIMEOUT_MS);
    return client;
  }

  static <T> T retried(Callable<T> call) throws Exception {
    for (long deadline = System.currentTimeMillis() + PATIENCE_MS; ; Thread.sleep(200)) {
      try {
        return call.call();
      } catch (Exception error) {
        if (System.currentTimeMillis() > deadline) throw error;
      }
    }
  }

  static String brokerAddress() throws Exception {
    return api.getBrokerClusterInfo(TIMEOUT_MS).getBrokerAddrTable().get(brokerName).selectBrokerAddr();
  }

  static int numberOf(MessageExt message) {
    return Integer.parseInt(message.getProperty("n"));
  }

  static List<Integer> numbersOf(PullResult result) {
    return result.getMsgFoundList() == null ? List.of() : result.getMsgFoundList().stream().map(Programs::numberOf).toList();
  }

  @Override
  public Object perform(Driver.Step step) throws Exception {
    var queue = new MessageQueue(name, brokerName, step.number("queue"));
    switch (step.op()) {
      case "start" -> {
        isOrderly = step.text("style").equals("orderly");
        api.createTopic(brokerAddress(), "TBW102", new TopicConfig(name, step.number("queues"), step.number("queues"), 6), TIMEOUT_MS);
        awaitBroker(queue);
      }
      case "kill" -> awaitBroker(queue);
      case "send" -> {
        return send(queue, step);
      }
      case "pull" -> {
        return pull(queue, step.text("tags"), step.number("offset"), step.number("max"));
      }
      case "select" -> {
        return select(queue, MessageSelector.bySql(step.text("sql")));
      }
      case "bounds" -> {
        return puller.minOffset(queue) + ".." + puller.maxOffset(queue);
      }
      case "commit" -> commit(queue, step.number("offset"));
      case "committed" -> {
        return committed(queue);
      }
      case "join" -> join(step.number("member"));
      case "leave" -> members.remove(step.number("member")).shutdown();
      case "consumed" -> {
        return awaitConsumed();
      }
      case "end" -> members.values().forEach(DefaultMQPushConsumer::shutdown);
      default -> throw new IllegalArgumentException(step.op());
    }
    return null;
  }

  /** Waits for a route to a live broker. The client allows an SQL pull only after a heartbeat has told it that broker's version. */
  void awaitBroker(MessageQueue queue) throws Exception {
    retried(() -> {
      producer.fetchPublishMessageQueues(name);
      instance.updateTopicRouteInfoFromNameServer(name);
      instance.sendHeartbeatToAllBrokerWithLock();
      return select(queue, MessageSelector.bySql("n > 0"));
    });
  }

  String send(MessageQueue queue, Driver.Step step) throws Exception {
    var messages = new ArrayList<Message>();
    for (int i = 0; i < step.number("count"); i++) {
      var message = new Message(name, step.text("tag"), new byte[step.number("bytes")]);
      message.putUserProperty("n", "" + ++sent);
      if (step.text("v") != null) message.putUserProperty("v", step.text("v"));
      if (step.is("failsOnce")) message.putUserProperty("failsOnce", "true");
      messages.add(message);
    }
    var result = messages.size() == 1 ? producer.send(messages.get(0), queue) : producer.send(messages, queue);
    // Both brokers may confirm a message before a pull finds it.
    long last = result.getQueueOffset() + messages.size() - 1;
    retried(() -> puller.pull(queue, "*", last, 1, TIMEOUT_MS).getMsgFoundList().get(0));
    return result.getSendStatus() + " " + result.getQueueOffset();
  }

  /** Pulls until there are `max` messages or the queue ends, since a broker may answer with less than it has. */
  String pull(MessageQueue queue, String tags, long offset, int max) throws Exception {
    var numbers = new ArrayList<Integer>();
    for (;;) {
      var result = puller.pull(queue, tags, offset, max - numbers.size(), TIMEOUT_MS);
      numbers.addAll(numbersOf(result));
      offset = result.getNextBeginOffset();
      if (result.getPullStatus() == PullStatus.OFFSET_ILLEGAL) return "illegal, next " + offset;
      if (numbers.size() == max || offset >= result.getMaxOffset()) return numbers.toString();
    }
  }

  List<Integer> select(MessageQueue queue, MessageSelector selector) throws Exception {
    var numbers = new ArrayList<Integer>();
    for (long offset = 0; ; ) {
      var result = puller.pull(queue, selector, offset, 32, TIMEOUT_MS);
      numbers.addAll(numbersOf(result));
      offset = result.getNextBeginOffset();
      if (offset >= result.getMaxOffset()) return numbers;
    }
  }

  void commit(MessageQueue queue, long offset) throws Exception {
    var header = new UpdateConsumerOffsetRequestHeader();
    header.setConsumerGroup(name);
    header.setTopic(name);
    header.setQueueId(queue.getQueueId());
    header.setCommitOffset(offset);
    api.updateConsumerOffset(brokerAddress(), header, TIMEOUT_MS);
  }

  Object committed(MessageQueue queue) throws Exception {
    var header = new QueryConsumerOffsetRequestHeader();
    header.setConsumerGroup(name);
    header.setTopic(name);
    header.setQueueId(queue.getQueueId());
    try {
      return api.queryConsumerOffset(brokerAddress(), header, TIMEOUT_MS);
    } catch (OffsetNotFoundException error) {
      return "no offset";
    }
  }

  /** The members of an orderly group divide the queues themselves, and the others leave that to the broker. */
  void join(int member) throws Exception {
    var consumer = configured(new DefaultMQPushConsumer(name), "member" + member);
    consumer.setConsumeFromWhere(org.apache.rocketmq.common.consumer.ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
    consumer.setConsumeThreadMin(2);
    consumer.setConsumeThreadMax(2);
    consumer.setSuspendCurrentQueueTimeMillis(100);
    consumer.setAwaitTerminationMillisWhenShutdown(TIMEOUT_MS);
    consumer.setClientRebalance(isOrderly);
    consumer.subscribe(name, "*");
    MessageListenerOrderly orderly = (messages, context) ->
        handle(messages.get(0)) ? ConsumeOrderlyStatus.SUCCESS : ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT;
    MessageListenerConcurrently concurrently = (messages, context) ->
        handle(messages.get(0)) ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER;
    if (isOrderly) consumer.registerMessageListener(orderly);
    else consumer.registerMessageListener(concurrently);
    consumer.start();
    members.put(member, consumer);
  }

  boolean handle(MessageExt message) {
    if (message.getProperty("failsOnce") != null && failed.add(numberOf(message))) return false;
    synchronized (consumed) {
      consumed.computeIfAbsent(message.getQueueId(), id -> isOrderly ? new LinkedHashSet<>() : new TreeSet<>()).add(numberOf(message));
      consumed.notifyAll();
    }
    return true;
  }

  String awaitConsumed() throws InterruptedException {
    long deadline = System.currentTimeMillis() + PATIENCE_MS;
    synchronized (consumed) {
      while (consumed.values().stream().mapToInt(Set::size).sum() < sent && System.currentTimeMillis() < deadline) consumed.wait(1000);
      return consumed.toString();
    }
  }
}
