package application;

import java.io.IOException;
import java.net.URI;

/** Each payment is one request to $BANK. */
public class Bank {
  public void pay() throws IOException {
    URI.create(System.getenv("BANK")).toURL().openStream().close();
  }
}
