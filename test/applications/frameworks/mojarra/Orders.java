package application;

import jakarta.annotation.PostConstruct;
import jakarta.faces.context.FacesContext;
import jakarta.faces.view.ViewScoped;
import jakarta.inject.Named;
import java.io.Serializable;
import java.time.LocalDate;
import java.util.ArrayList;
import java.util.List;
import java.util.Random;

/** A search result that serializes to 50 KB. The parameter "query" selects the rows. */
@Named
@ViewScoped
public class Orders implements Serializable {
  private static final int ROWS = 380;
  private static final String FIRST_NAMES = "Ann Bob Chen Dana Emil Fatima Goran Hana Ivan Julia Kofi Lena Mateo Nora";
  private static final String LAST_NAMES = "Adams Becker Costa Dubois Evans Fischer Garcia Haddad Ito Jensen Kowalski";
  private static final String STREETS = "Station Church Mill Park Harbor Market Bridge Garden Castle River School Lake";
  private static final String CITIES = "Austin Berlin Cork Denver Espoo Florence Ghent Hamburg Izmir Kyoto Lisbon Oslo";

  private final List<Row> rows = new ArrayList<>();

  /** One order. As after a database query, rows share no strings. */
  public record Row(
      String number, LocalDate date, String customer, String email, String address, String status, long cents)
      implements Serializable {}

  @PostConstruct
  void search() {
    var parameters = FacesContext.getCurrentInstance().getExternalContext().getRequestParameterMap();
    var random = new Random(parameters.getOrDefault("query", "").hashCode());
    for (int i = 0; i < ROWS; i++) {
      String customer = pick(random, FIRST_NAMES) + " " + pick(random, LAST_NAMES);
      String street = random.nextInt(1, 300) + " " + pick(random, STREETS) + " Street";
      rows.add(
          new Row(
              "ORD-" + random.nextInt(10_000_000, 100_000_000),
              LocalDate.ofYearDay(2025, random.nextInt(1, 366)),
              customer,
              customer.toLowerCase().replace(' ', '.') + random.nextInt(100) + "@example.com",
              street + ", " + random.nextInt(10_000, 100_000) + " " + pick(random, CITIES),
              pick(random, "open paid shipped delivered returned"),
              random.nextInt(100_000)));
    }
  }

  private static String pick(Random random, String words) {
    String[] choices = words.split(" ");
    return choices[random.nextInt(choices.length)];
  }

  public List<Row> getFirstPage() {
    return rows.subList(0, 10);
  }
}
