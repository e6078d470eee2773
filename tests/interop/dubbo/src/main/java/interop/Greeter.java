package interop;

/** No inner interface: Dubbo ignores changes of the applications of a name with a `$`. */
public interface Greeter {
    String name();
}
