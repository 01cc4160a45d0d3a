import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.HashMap;

/**
 * Sends requests with Java's standard client and its default settings.
 *
 * <p>A line of input is {@code ID CLIENT METHOD URL BODY IDEMPOTENCY-KEY}, where a dash means none.
 * Requests with the same CLIENT share their connections. Each is answered when it ends, with {@code
 * ID STATUS BODY}. The status is 0 if there was no response.
 */
public class Writer {
  public static void main(String[] arguments) throws IOException {
    var clients = new HashMap<String, HttpClient>();
    new BufferedReader(new InputStreamReader(System.in))
        .lines()
        .map(line -> line.split(" "))
        .forEach(
            words -> {
              var client = clients.computeIfAbsent(words[1], name -> HttpClient.newHttpClient());
              new Thread(() -> System.out.println(words[0] + " " + send(client, words))).start();
            });
  }

  static String send(HttpClient client, String[] words) {
    var body = HttpRequest.BodyPublishers.ofString(words[4].equals("-") ? "" : words[4]);
    var request = HttpRequest.newBuilder(URI.create(words[3])).method(words[2], body);
    if (!words[5].equals("-")) {
      request.header("Idempotency-Key", words[5]);
    }
    try {
      var response = client.send(request.build(), HttpResponse.BodyHandlers.ofString());
      return response.statusCode() + " " + response.body().replaceAll("\\s+", " ");
    } catch (IOException | InterruptedException error) {
      return "0 " + error;
    }
  }
}
