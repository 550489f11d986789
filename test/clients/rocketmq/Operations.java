import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.regex.*;
import org.apache.rocketmq.client.consumer.*;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;
import org.apache.rocketmq.tools.command.MQAdminStartup;

/** The everyday commands of mqadmin, and the Java client's request-reply, queries and message trace. */
@SuppressWarnings("deprecation")
public class Operations {
  static final int PATIENCE_MS = 120_000;
  static final PrintStream results = System.out;
  static final PrintStream log = System.err;
  static final String CLUSTER = "-c DefaultCluster";
  static final Set<String> tracks = new TreeSet<>();
  static String nameServers;

  public static void main(String[] args) {
    System.setProperty("rocketmq.log.level", "OFF");
    nameServers = args[0];
    MQAdminStartup.initCommand();
    try {
      run(args[1] + "orders", args[1] + "billing");
    } catch (Throwable error) {
      error.printStackTrace(log);
      Runtime.getRuntime().halt(1);
    }
    Runtime.getRuntime().halt(0);
  }

  static void run(String topic, String group) throws Exception {
    String t = " -t " + topic;
    String g = " -g " + group;
    show("clusterList", "(?m)^(DefaultCluster) .* (true)$");
    show("updateTopic -r 2 -w 2 -a +message.type=NORMAL " + CLUSTER + t, "(success)");
    show("updateSubGroup -r 5 -o true " + CLUSTER + g, "(success)");
    show("getConsumerConfig" + g, "(consumeMessageOrderly|retryMaxTimes) *= +(\\w+)");
    show("topicList", "(?m)^(" + topic + ")$");
    show("topicRoute" + t, "\"(writeQueueNums)\":(\\d+)");
    show("topicClusterList" + t, "(DefaultCluster)");

    var producer = new DefaultMQProducer(group + "-producer", true, null);
    producer.setNamesrvAddr(nameServers);
    producer.setSendMsgTimeout(PATIENCE_MS);
    producer.start();
    List<SendResult> sent = new ArrayList<>();
    for (int i = 0; i < 4; i++) {
      var message = new Message(topic, "tag", "all k" + i, ("m" + i).getBytes(UTF_8));
      sent.add(producer.send(message, (queues, each, key) -> queues.get((int) key % queues.size()), i));
    }
    show("topicStatus" + t, "(?m)^\\S+ +(\\d) +(\\d+) +(\\d+) +(2\\d)\\d\\d-");
    until(() -> admin("queryMsgByKey -k k3" + t).contains(sent.get(3).getMsgId()));
    var found = producer.queryMessage(topic, "all", 32, 0, Long.MAX_VALUE).getMessageList();
    results.println("query by key: " + found.stream().map(each -> new String(each.getBody(), UTF_8)).sorted().toList());
    results.println("query by id: " + new String(producer.viewMessage(topic, sent.get(2).getMsgId()).getBody(), UTF_8));
    show("queryMsgByKey -k k1" + t, "(?m)^[0-9A-F]{32,} +(\\d) +(\\d+) ");
    show("queryMsgByUniqueKey -i " + sent.get(1).getMsgId() + t, "(?m)^(Keys|Queue ID): +(.*)$");
    show("queryMsgById -i " + sent.get(2).getOffsetMsgId() + t, "(?m)^(Keys|Queue ID): +(.*)$");
    show("queryMsgByOffset -i 1 -o 1 -b " + producer.fetchPublishMessageQueues(topic).get(0).getBrokerName() + t, "(?m)^(Keys): +(.*)$");
    show("printMsg" + t, "BODY: (m\\d)");

    var received = new LinkedBlockingQueue<String>();
    var consumer = new DefaultMQPushConsumer(group, true, null);
    consumer.setNamesrvAddr(nameServers);
    consumer.subscribe(topic, "tag || request");
    consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
      try {
        MessageExt message = messages.get(0);
        if (message.getTags().equals("request")) producer.send(MessageUtil.createReplyMessage(message, "pong".getBytes(UTF_8)));
        else received.add(new String(message.getBody(), UTF_8));
      } catch (Exception error) {
        error.printStackTrace(log);
      }
      return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
    });
    consumer.start();
    until(() -> admin("consumerProgress" + g).split(topic + " +\\S+ +\\d +2 +2 ").length == 3);
    String progress = "(?m)^" + topic + " +\\S+ +(\\d) +(\\d+) +(\\d+) ";
    show("consumerProgress" + g, progress);
    show("consumerProgress", "(?m)^" + group + " +(\\d) +(\\S+) +(\\w+) +(\\w+)");
    show("consumerConnection" + g, "(JAVA \\S* +V\\w+|tag \\|\\| request|CONSUME_\\w+|CLUSTERING)");
    show("consumerStatus -i " + consumer.buildMQClientId() + g, "(PROP_CONSUME_TYPE) *: (\\w+)");
    show("producerConnection" + g + "-producer" + t, "(JAVA)");
    for (String asked : nameServers.split(";")) track(asked, topic, sent);
    results.println("tracks: " + tracks);
    received.clear();
    var admin = startAdmin(nameServers);
    var result = admin.consumeMessageDirectly(group, consumer.buildMQClientId(), topic, sent.get(3).getMsgId());
    results.println("resent: " + result.getConsumeResult() + " " + received);
    show("getBrokerConfig " + CLUSTER, "(?m)^(brokerClusterName|transactionCheckMax) *= *(\\S+)");
    until(() -> admin("statsAll" + t).matches("(?s).* +0 +\\S+ +\\S+ +4 +4\\s.*"));
    show("statsAll" + t, "(?m)^" + topic + " +" + group + " +(\\d+) +\\S+ +\\S+ +(\\d+) +(\\d+)");
    show("topicList -c", "(?m)^(DefaultCluster) +" + topic + " +(\\S+)");
    until(() -> admin("queryMsgTraceById -i " + sent.get(0).getMsgId()).contains("Sub "));
    show("queryMsgTraceById -i " + sent.get(0).getMsgId(), "(?m)^(Pub|Sub) .*(success)");

    received.clear();
    show("resetOffsetByTime -s 1" + g + t, "(?m)^\\S+ +(\\d) +(\\d+) *$");
    until(() -> received.size() >= 4);
    results.println("after the reset: " + new TreeSet<>(received));
    Message reply = producer.request(new Message(topic, "request", "ping".getBytes(UTF_8)), (queues, each, key) -> queues.get(0), 0, PATIENCE_MS);
    results.println("reply: " + new String(reply.getBody(), UTF_8));

    consumer.shutdown();
    show("consumerConnection" + g + " ", "(CODE: 206)");
    show("sendMessage -p hello" + t, "(SEND_OK)");
    show("skipAccumulatedMessage" + g + t, "(#queueId)");
    show("deleteSubGroup -r true " + CLUSTER + g, "(success)");
    show("deleteTopic " + CLUSTER + t, "from (\\w+) .*(success)");
  }

  static DefaultMQAdminExt startAdmin(String addresses) throws Exception {
    var admin = new DefaultMQAdminExt(PATIENCE_MS);
    admin.setNamesrvAddr(addresses);
    admin.setInstanceName(UUID.randomUUID().toString());
    admin.start();
    return admin;
  }

  /** Looks each message up by both of its ids through one name server, and notes whether the tools count it as consumed. */
  static void track(String nameServer, String topic, List<SendResult> sent) throws Exception {
    var admin = startAdmin(nameServer);
    for (SendResult each : sent) {
      for (String id : List.of(each.getMsgId(), each.getOffsetMsgId())) {
        var found = (MessageClientExt) (id.equals(each.getMsgId()) ? admin.queryMessage("DefaultCluster", topic, id) : admin.viewMessage(topic, id));
        boolean hasSameId = found.getOffsetMsgId().equals(each.getOffsetMsgId());
        tracks.add(admin.messageTrackDetail(found).get(0).getTrackType() + (hasSameId ? "" : " under another id"));
      }
    }
    admin.shutdown();
  }

  /** Prints the distinct matches in a command's output, under its name and flags. */
  static void show(String command, String pattern) {
    String output = admin(command);
    var matches = new TreeSet<String>();
    for (Matcher match = Pattern.compile(pattern).matcher(output); match.find(); ) {
      var groups = new StringJoiner(" ");
      for (int i = 1; i <= match.groupCount(); i++) groups.add(match.group(i).replaceAll(" +", " "));
      matches.add(groups.toString());
    }
    boolean hasThrown = output.contains("Exception: ");
    if (matches.isEmpty() || hasThrown) log.println(command + "\n" + output);
    String name = command.replaceAll("( -\\w) \\S+", "$1").replaceAll(" $", " offline");
    results.println(name + ": " + matches + (hasThrown ? " with an exception" : ""));
  }

  static String admin(String command) {
    var output = new ByteArrayOutputStream();
    System.setOut(new PrintStream(output, true));
    System.setErr(System.out);
    MQAdminStartup.main0((command.trim() + " -n " + nameServers).split(" "), null);
    return output.toString(UTF_8);
  }

  static void until(Callable<Boolean> condition) throws Exception {
    for (long deadline = System.currentTimeMillis() + PATIENCE_MS; !condition.call(); Thread.sleep(1000)) {
      if (System.currentTimeMillis() > deadline) throw new TimeoutException();
    }
  }
}
