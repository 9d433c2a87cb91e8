package application;

import jakarta.annotation.PreDestroy;
import jakarta.enterprise.context.SessionScoped;
import jakarta.faces.context.FacesContext;
import jakarta.inject.Inject;
import jakarta.inject.Named;
import java.io.Serial;
import java.io.Serializable;

/** A CDI bean in the session. It changes in place, and refers to an enterprise bean. */
@Named
@SessionScoped
public class Cart implements Serializable {
  @Serial private static final long serialVersionUID = 1;

  @Inject private Stock stock;
  private int count;

  public int getCount() {
    return count;
  }

  public String getServer() {
    return System.getenv("NAME");
  }

  public void add() {
    count += stock.take();
  }

  public String logOut() {
    FacesContext.getCurrentInstance().getExternalContext().invalidateSession();
    return "cart?faces-redirect=true";
  }

  @PreDestroy
  void discard() {
    System.getLogger("shop").log(System.Logger.Level.INFO, "discarded a cart of {0}", count);
  }
}
