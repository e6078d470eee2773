package interop;

import io.micronaut.context.annotation.Value;
import io.micronaut.http.annotation.Controller;
import io.micronaut.http.annotation.Get;
import io.micronaut.runtime.Micronaut;

/** Returns one value of its configuration, which it reads from Consul's keys at its start. */
@Controller
public class Shop {
  @Value("${info.greeting}")
  String greeting;

  @Get("/greeting")
  String greeting() {
    return greeting;
  }

  public static void main(String[] arguments) {
    Micronaut.run(Shop.class, arguments);
  }
}
