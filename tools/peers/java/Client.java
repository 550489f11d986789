import java.util.Map;

/** What a load driver needs from a system's client library. The requests are described in ../README.md. */
interface Client {
  /** Replaces the admin connection and returns the fields of the reply. */
  Map<String, Object> connect(String address) throws Exception;

  void create(String topic, Map<String, String> options) throws Exception;

  /** Opens a connection of its own, which will have at most {@code window} records in flight. */
  Producer producer(String topic, int window) throws Exception;

  long count(String topic) throws Exception;

  void delete(String topic) throws Exception;

  interface Producer extends AutoCloseable {
    /** Called from one thread. Does not wait for the acknowledgement. */
    void send(byte[] record, Completion completion) throws Exception;
  }

  interface Completion {
    /** Called once, from any thread. {@code error} is null if the record was acknowledged. */
    void complete(Throwable error);
  }
}
