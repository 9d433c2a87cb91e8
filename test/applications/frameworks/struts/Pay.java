package application;

import java.io.IOException;
import java.net.URI;
import org.apache.struts2.interceptor.httpmethod.HttpPost;

/** Each run of this action is one request to $BANK. */
public class Pay {
  @HttpPost
  public static class OnlyByPost extends Pay {}

  public String execute() throws IOException {
    URI.create(System.getenv("BANK")).toURL().openStream().close();
    return "none";
  }
}
