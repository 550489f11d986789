import java.util.*;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.*;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.exception.OffsetNotFoundException;
import org.apache.rocketmq.client.impl.MQClientAPIImpl;
import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.remoting.protocol.header.*;
import org.apache.rocketmq.remoting.protocol.subscription.SubscriptionGroupConfig;

/** Performs the steps of programs.mjs. A program's name is that of its topic and of its group. */
@SuppressWarnings("deprecation")
public class Programs implements Driver.Program {
  static final int TIMEOUT_MS = 20_000;
  /** Covers a queue lock that a member could not give back, which lasts a minute. */
  static final int PATIENCE_MS = 120_000;
  /** Long enough for a kill to find the message waiting. */
  static final int DELAY_SECONDS = 5;
  /** An orderly handler is slow, so that kills and rebalances find a backlog. */
  static final int HANDLER_MS = 100;
  static String nameServers;
  static TransactionMQProducer producer;
  static DefaultMQPullConsumer puller;
  static MQClientInstance instance;
  static MQClientAPIImpl api;
  static String brokerName;

  final String name;
  final Map<Integer, DefaultMQPushConsumer> members = new HashMap<>();
  /** The numbers of the messages that were consumed from each queue, in the order of their first consumption. */
  final Map<Integer, Set<Integer>> consumed = new TreeMap<>();
  final Set<Integer> failed = ConcurrentHashMap.newKeySet();
  /** The queues whose orderly handler is running. */
  final Set<Integer> busy = ConcurrentHashMap.newKeySet();
  volatile boolean hasOverlapped;
  boolean isOrderly;
  int queues;
  int sent;
  int rolledBack;

  Programs(String name) {
    this.name = name;
  }

  public static void main(String[] args) throws Exception {
    System.setProperty("rocketmq.log.level", "OFF");
    System.setProperty("rocketmq.client.rebalance.waitInterval", "2000");
    nameServers = String.join(";", args);
    producer = configured(new TransactionMQProducer("producers"), "shared");
    producer.setTransactionListener(new TransactionListener() {
      public LocalTransactionState executeLocalTransaction(Message message, Object unused) {
        return message.getProperty("how").startsWith("check") ? LocalTransactionState.UNKNOW : decisionOf(message);
      }

      public LocalTransactionState checkLocalTransaction(MessageExt message) {
        return decisionOf(message);
      }
    });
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

  static LocalTransactionState decisionOf(Message message) {
    return message.getProperty("how").endsWith("commit") ? LocalTransactionState.COMMIT_MESSAGE : LocalTransactionState.ROLLBACK_MESSAGE;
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
        queues = step.number("queues");
        // Varve creates one topic at a time for a connection. A request that timed out in that line would close it for all programs.
        synchronized (Programs.class) {
          api.createTopic(brokerAddress(), "TBW102", new TopicConfig(name, queues, queues, 6), TIMEOUT_MS);
        }
        var group = new SubscriptionGroupConfig();
        group.setGroupName(name);
        api.createSubscriptionGroup(brokerAddress(), group, TIMEOUT_MS);
        awaitBroker(queue);
      }
      case "kill" -> awaitBroker(queue);
      case "send" -> {
        return send(queue, step);
      }
      case "defer" -> {
        return defer(queue, step.text("how"));
      }
      case "stored" -> {
        return awaitStored();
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
      case "leave" -> leave(members.remove(step.number("member")));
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

  SendStatus defer(MessageQueue queue, String how) throws Exception {
    var message = new Message(name, new byte[10]);
    message.putUserProperty("n", "" + ++sent);
    message.putUserProperty("how", how);
    switch (how) {
      // Level 2 is 5 seconds.
      case "level" -> message.setDelayTimeLevel(2);
      case "seconds" -> message.setDelayTimeSec(DELAY_SECONDS);
      case "time" -> message.setDeliverTimeMs(System.currentTimeMillis() + DELAY_SECONDS * 1000);
      case "past time" -> message.setDeliverTimeMs(1000);
      default -> {
        if (how.endsWith("rollback")) rolledBack++;
        return producer.sendMessageInTransaction(message, null).getSendStatus();
      }
    }
    return producer.send(message, queue).getSendStatus();
  }

  /** The numbers of all messages in the topic, with repeats, once every one is there that was not rolled back. */
  List<Integer> awaitStored() throws Exception {
    for (long deadline = System.currentTimeMillis() + PATIENCE_MS; ; Thread.sleep(1000)) {
      var numbers = new ArrayList<Integer>();
      for (int id = 0; id < queues; id++) numbers.addAll(select(new MessageQueue(name, brokerName, id), MessageSelector.byTag("*")));
      Collections.sort(numbers);
      if (Set.copyOf(numbers).size() >= sent - rolledBack || System.currentTimeMillis() > deadline) return numbers;
    }
  }

  /** Pulls until there are `max` messages or the queue ends, since a broker may answer with less than it has. */
  String pull(MessageQueue queue, String tags, long offset, int max) throws Exception {
    var numbers = new ArrayList<Integer>();
    for (;;) {
      var result = puller.pull(queue, tags, offset, max - numbers.size(), TIMEOUT_MS);
      numbers.addAll(numbersOf(result));
      offset = result.getNextBeginOffset();
      if (result.getPullStatus() == PullStatus.OFFSET_ILLEGAL) return "illegal, next " + offset;
      if (numbers.size() == max || result.getPullStatus() == PullStatus.NO_NEW_MSG) return numbers.toString();
    }
  }

  List<Integer> select(MessageQueue queue, MessageSelector selector) throws Exception {
    var numbers = new ArrayList<Integer>();
    for (long offset = 0; ; ) {
      var result = puller.pull(queue, selector, offset, 32, TIMEOUT_MS);
      numbers.addAll(numbersOf(result));
      offset = result.getNextBeginOffset();
      if (result.getPullStatus() == PullStatus.NO_NEW_MSG) return numbers;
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
        handleAlone(messages.get(0)) ? ConsumeOrderlyStatus.SUCCESS : ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT;
    MessageListenerConcurrently concurrently = (messages, context) ->
        handle(messages.get(0)) ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER;
    if (isOrderly) consumer.registerMessageListener(orderly);
    else consumer.registerMessageListener(concurrently);
    consumer.start();
    members.put(member, consumer);
  }

  /**
   * A heartbeat that was prepared before the shutdown can register the member again, which both brokers then keep for two minutes. So the
   * goodbye is repeated after a later heartbeat.
   */
  void leave(DefaultMQPushConsumer consumer) throws Exception {
    var shared = consumer.getDefaultMQPushConsumerImpl().getmQClientFactory();
    consumer.shutdown();
    while (!shared.sendHeartbeatToAllBrokerWithLock()) Thread.sleep(100);
    shared.unregisterConsumer(name);
  }

  boolean handleAlone(MessageExt message) {
    if (!busy.add(message.getQueueId())) hasOverlapped = true;
    LockSupport.parkNanos(HANDLER_MS * 1_000_000L);
    boolean isHandled = handle(message);
    busy.remove(message.getQueueId());
    return isHandled;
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
      return consumed + (hasOverlapped ? " overlapping" : "");
    }
  }
}
