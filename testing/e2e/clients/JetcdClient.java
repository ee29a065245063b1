import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.ClientBuilder;
import io.etcd.jetcd.support.Observers;
import java.io.File;
import java.util.Arrays;
import java.util.Scanner;

/** Java's jetcd, on Netty's HTTP/2. README.md describes the arguments and the output. */
final class JetcdClient {
  private static final long TTL_SECONDS = 10;

  public static void main(String[] args) throws Exception {
    boolean usesTls = args.length > 2;
    String scheme = usesTls ? "https://" : "http://";
    String[] urls = Arrays.stream(args[1].split(",")).map(scheme::concat).toArray(String[]::new);
    ClientBuilder builder = Client.builder().endpoints(urls);
    if (usesTls) {
      builder.authority("localhost").sslContext(tls -> tls.trustManager(new File(args[2])));
    }
    try (Client client = builder.build(); Scanner input = new Scanner(System.in, UTF_8)) {
      long lease = client.getLeaseClient().grant(TTL_SECONDS).get().getID();
      client.getLeaseClient().keepAlive(lease, Observers.observer(response -> {}));
      client.getLockClient().lock(ByteSequence.from("/locks/" + args[0], UTF_8), lease).get();
      System.out.println("locked");
      input.forEachRemaining(key -> put(client, key));
    }
  }

  private static void put(Client client, String key) {
    client.getKVClient()
        .put(ByteSequence.from(key, UTF_8), ByteSequence.EMPTY)
        .handle((response, error) -> error == null ? "ok" : error.getMessage())
        .thenAccept(result -> System.out.println(key + " " + result));
  }
}
