<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>interop</groupId>
    <artifactId>interop</artifactId>
    <version>1</version>
  </parent>

  <artifactId>nacos-client</artifactId>

  <dependencies>
    <dependency>
      <groupId>com.alibaba.nacos</groupId>
      <artifactId>nacos-client</artifactId>
      <version>3.3.1</version>
      <exclusions>
        <!-- Only for Logback 1.2; this version of it does not resolve. -->
        <exclusion>
          <groupId>com.alibaba.nacos</groupId>
          <artifactId>nacos-logback-adapter-12</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
  </dependencies>
</project>
