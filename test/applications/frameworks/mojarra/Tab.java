package application;

import jakarta.faces.view.ViewScoped;
import jakarta.inject.Named;
import java.io.Serializable;
import java.util.HashSet;
import java.util.Set;

/** The state of one Faces view. */
@Named
@ViewScoped
public class Tab implements Serializable {
  private final Set<String> items = new HashSet<>();

  public String getItem() {
    return "";
  }

  public void setItem(String item) {
    items.add(item);
  }

  public int getCount() {
    return items.size();
  }
}
