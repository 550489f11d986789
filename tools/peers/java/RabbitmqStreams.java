import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.stream.Environment;
import com.rabbitmq.stream.OffsetSpecification;
import java.io.IOException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** RabbitMQ's Java client for the stream protocol. */
final class RabbitmqStreams {
  private static final int FIRST_MESSAGE_MS = 5000;
  private static final int NEXT_MESSAGE_MS = 20;

  private final Environment environment;

  /** Uses the host and account of {@code amqp}. */
  RabbitmqStreams(ConnectionFactory amqp, int port) {
    environment =
        Environment.builder()
            .host(amqp.getHost())
            .port(port)
            .username(amqp.getUsername())
            .password(amqp.getPassword())
            .virtualHost(amqp.getVirtualHost())
            .maxProducersByConnection(1)
            .build();
  }

  Client.Producer producer(String stream, int window) {
    // The client frees its own slot after the callback, so its limit must be above the window.
    var producer =
        environment.producerBuilder().stream(stream).batchSize(window).maxUnconfirmedMessages(2 * window).build();
    return new Client.Producer() {
      @Override
      public void send(byte[] record, Client.Completion completion) {
        producer.send(
            producer.messageBuilder().addData(record).build(),
            status -> completion.complete(status.isConfirmed() ? null : new IOException("code " + status.getCode())));
      }

      @Override
      public void close() {
        producer.close();
      }
    };
  }

  /** Reads the last chunk, because the message count that AMQP reports for a stream is up to 5 s old. */
  long count(String stream) throws InterruptedException {
    var offsets = new LinkedBlockingQueue<Long>();
    var consumer =
        environment
            .consumerBuilder()
            .stream(stream)
            .offset(OffsetSpecification.last())
            .messageHandler((context, message) -> offsets.add(context.offset()))
            .build();
    try (consumer) {
      long count = 0;
      Long offset = offsets.poll(FIRST_MESSAGE_MS, TimeUnit.MILLISECONDS);
      for (; offset != null; offset = offsets.poll(NEXT_MESSAGE_MS, TimeUnit.MILLISECONDS)) count = offset + 1;
      return count;
    }
  }
}
