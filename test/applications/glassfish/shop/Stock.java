package application;

import jakarta.ejb.Stateless;

/** An enterprise bean. A reference to one is not serializable as it is. */
@Stateless
public class Stock {
  public int take() {
    return 1;
  }
}
