package application;

import jakarta.enterprise.context.SessionScoped;
import java.io.Serial;
import java.io.Serializable;

/** A bean that the shop's next release adds. */
@SessionScoped
public class Bookmarks implements Serializable {
  @Serial private static final long serialVersionUID = 1;
}
