package interop;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import org.apache.dubbo.config.ApplicationConfig;
import org.apache.dubbo.config.ProtocolConfig;
import org.apache.dubbo.config.ReferenceConfig;
import org.apache.dubbo.config.RegistryConfig;
import org.apache.dubbo.config.ServiceConfig;
import org.apache.dubbo.config.bootstrap.DubboBootstrap;

/**
 * A provider or a consumer of Dubbo, which finds by application alone, for tests.
 *
 * <p>Its arguments are its name, the URL of Nacos, and for a provider its port. It prints "loaded",
 * and starts at the first line of its input. A consumer then calls without end, and prints the
 * name of each provider that answers.
 */
public class Dubbo {
    public static void main(String[] arguments) throws IOException, InterruptedException {
        ApplicationConfig application = new ApplicationConfig(arguments[0]);
        application.setRegisterMode("instance");
        application.setQosEnable(false);
        DubboBootstrap dubbo = DubboBootstrap.getInstance().application(application);
        dubbo.registry(new RegistryConfig(arguments[1]));
        System.out.println("loaded");
        new BufferedReader(new InputStreamReader(System.in)).readLine();
        if (arguments.length > 2) {
            ServiceConfig<Greeter> service = new ServiceConfig<>();
            service.setInterface(Greeter.class);
            service.setRef(() -> arguments[0]);
            dubbo.protocol(new ProtocolConfig("dubbo", Integer.parseInt(arguments[2])));
            dubbo.service(service).start().await();
            return;
        }
        System.setProperty("dubbo.application.service-discovery.migration", "FORCE_APPLICATION");
        ReferenceConfig<Greeter> reference = new ReferenceConfig<>();
        reference.setInterface(Greeter.class);
        reference.setCheck(false);
        reference.setTimeout(10_000);
        dubbo.reference(reference).start();
        while (true) {
            try {
                System.out.println("called " + reference.get().name());
            } catch (RuntimeException error) {
                System.out.println("called nobody");
            }
            Thread.sleep(100);
        }
    }
}
