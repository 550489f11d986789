// One step on an MVStore. Each ends without close(), as a kill does.
import java.util.Random;
import org.h2.mvstore.MVMap;
import org.h2.mvstore.MVStore;

public class Witness {
  public static void main(String[] args) {
    MVStore store = new MVStore.Builder().fileName("data").autoCommitDisabled().open();
    MVMap<String, String> map = store.openMap("kv");
    if (args[0].equals("fill")) {
      // The overwrites leave chunks that the next process may reuse.
      Random random = new Random(1);
      for (int i = 0; i < 40; i++) putDurably(store, map, "key" + random.nextInt(8), "x".repeat(i % 3 == 0 ? 6000 : 100));
    } else if (args[0].equals("write")) {
      for (int i = 0; i < 3; i++) putDurably(store, map, "probe" + i, "v");
    } else {
      System.out.println(map.keySet().stream().filter(key -> key.startsWith("probe")).count() + " of 3");
    }
    Runtime.getRuntime().halt(0);
  }

  static void putDurably(MVStore store, MVMap<String, String> map, String key, String value) {
    map.put(key, value);
    store.commit();
    store.sync();
  }
}
