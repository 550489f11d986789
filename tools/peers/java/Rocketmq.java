import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.impl.MQClientAPIImpl;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageQueue;

/** RocketMQ's Java client: one asynchronous send for each message, uncompressed, to a topic with the default of four queues. */
final class Rocketmq implements Client {
  private static final String CLUSTER = "DefaultCluster";
  private static final int QUEUES = 4;
  private static final int TIMEOUT_MS = 60_000;
  private String nameServer;
  private DefaultMQProducer admin;
  private int instances;

  @Override
  public Map<String, Object> connect(String address) throws Exception {
    if (admin != null) admin.shutdown();
    nameServer = address;
    admin = start();
    return Map.of();
  }

  private synchronized DefaultMQProducer start() throws Exception {
    var producer = new DefaultMQProducer("varve-bench");
    producer.setNamesrvAddr(nameServer);
    producer.setInstanceName("varve-bench-" + instances++);
    producer.setSendMsgTimeout(TIMEOUT_MS);
    producer.setRetryTimesWhenSendAsyncFailed(0);
    producer.setCompressMsgBodyOverHowmuch(Integer.MAX_VALUE);
    producer.start();
    return producer;
  }

  @Override
  public void create(String topic, Map<String, String> options) throws Exception {
    admin.createTopic(CLUSTER, topic, QUEUES, null);
    // The name server learns of the topic a moment later.
    for (long deadline = System.currentTimeMillis() + TIMEOUT_MS; ; Thread.sleep(20)) {
      try {
        admin.fetchPublishMessageQueues(topic);
        return;
      } catch (Exception error) {
        if (System.currentTimeMillis() > deadline) throw error;
      }
    }
  }

  @Override
  public Producer producer(String topic, int window) throws Exception {
    DefaultMQProducer producer = start();
    return new Producer() {
      @Override
      public void send(byte[] record, Completion completion) throws Exception {
        producer.send(new Message(topic, record), new SendCallback() {
          @Override
          public void onSuccess(SendResult result) {
            SendStatus status = result.getSendStatus();
            completion.complete(status == SendStatus.SEND_OK ? null : new IOException(status.name()));
          }

          @Override
          public void onException(Throwable error) {
            completion.complete(error);
          }
        });
      }

      @Override
      public void close() {
        producer.shutdown();
      }
    };
  }

  @Override
  @SuppressWarnings("deprecation")
  public Reader reader(String topic) throws Exception {
    var consumer = new DefaultMQPullConsumer("varve-bench-reader");
    consumer.setNamesrvAddr(nameServer);
    consumer.setInstanceName(topic);
    consumer.start();
    var queues = List.copyOf(consumer.fetchSubscribeMessageQueues(topic));
    long[] offsets = new long[queues.size()];
    return new Reader() {
      @Override
      public List<byte[]> poll() throws Exception {
        var bodies = new ArrayList<byte[]>();
        for (int i = 0; i < offsets.length; i++) {
          var result = consumer.pull(queues.get(i), "*", offsets[i], 32);
          offsets[i] = result.getNextBeginOffset();
          if (result.getMsgFoundList() != null) result.getMsgFoundList().forEach(message -> bodies.add(message.getBody()));
        }
        if (bodies.isEmpty()) Thread.sleep(100);
        return bodies;
      }

      @Override
      public void close() {
        consumer.shutdown();
      }
    };
  }

  /** RocketMQ indexes messages after it has acknowledged them, so this waits until the count stands still. */
  @Override
  @SuppressWarnings("deprecation")
  public long count(String topic) throws Exception {
    for (long last = -1; ; Thread.sleep(200)) {
      long count = 0;
      for (MessageQueue queue : admin.fetchPublishMessageQueues(topic)) {
        if (!queue.getBrokerName().contains("-standby-")) count += admin.maxOffset(queue);
      }
      if (count == last) return count;
      last = count;
    }
  }

  @Override
  @SuppressWarnings("deprecation")
  public void delete(String topic) throws Exception {
    MQClientAPIImpl api = admin.getDefaultMQProducerImpl().getMqClientFactory().getMQClientAPIImpl();
    for (var broker : api.getTopicRouteInfoFromNameServer(topic, TIMEOUT_MS).getBrokerDatas()) {
      api.deleteTopicInBroker(broker.selectBrokerAddr(), topic, TIMEOUT_MS);
    }
  }
}
