//! A service with Nacos' SDK for Rust, for tests. It does the same as ../../java/nacos-client.
//!
//! All that it prints came as a push, except for the first text of the setting.

use nacos_sdk::api::config::{ConfigChangeListener, ConfigResponse, ConfigServiceBuilder};
use nacos_sdk::api::naming::{
    NamingChangeEvent, NamingEventListener, NamingServiceBuilder, ServiceInstance,
};
use nacos_sdk::api::props::ClientProps;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

const GROUP: &str = "DEFAULT_GROUP";
const PAUSE: std::time::Duration = std::time::Duration::from_millis(100);

struct Known(Mutex<Value>);

impl Known {
    fn show(&self, name: &str, value: Value) {
        let mut known = self.0.lock().unwrap();
        known[name] = value;
        println!("{known}");
    }
}

impl ConfigChangeListener for Known {
    fn notify(&self, setting: ConfigResponse) {
        self.show("setting", json!(setting.content()));
    }
}

impl NamingEventListener for Known {
    fn event(&self, event: Arc<NamingChangeEvent>) {
        let healthy = event.instances.iter().flatten().filter(|each| each.healthy);
        let versions = healthy.map(|each| (each.ip_and_port(), json!(each.metadata["version"])));
        self.show("instances", Value::Object(versions.collect()));
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let told: Value = serde_json::from_str(&std::env::args().nth(1).unwrap())?;
    let text = |name: &str| told[name].as_str().unwrap().to_string();
    let servers: Vec<String> = serde_json::from_value(told["servers"].clone())?;
    // At its start the SDK tries only one of the servers, unless it is told otherwise.
    #[allow(deprecated)]
    let mut props = ClientProps::new().server_addr(servers.join(",")).max_retries(10);
    props = props.cache_dir(text("directory"));
    let logs_in = !text("password").is_empty();
    if logs_in {
        props = props.auth_username("nacos").auth_password(text("password"));
    }
    let mut naming = NamingServiceBuilder::new(props.clone());
    let mut settings = ConfigServiceBuilder::new(props);
    if logs_in {
        naming = naming.enable_auth_plugin_http();
        settings = settings.enable_auth_plugin_http();
    }
    let (naming, settings) = (naming.build().await?, settings.build().await?);
    let own = |version: &str| ServiceInstance {
        ip: "127.0.0.1".into(),
        port: told["port"].as_i64().unwrap() as i32,
        metadata: [("version".into(), version.into())].into(),
        ..Default::default()
    };
    let known = Arc::new(Known(Mutex::new(json!({}))));

    naming.register_instance(text("service"), None, own("1")).await?;
    naming.subscribe(text("service"), None, vec![], known.clone()).await?;
    // The SDK keeps the first text that it reads from listeners, even if there was none before.
    let (reader, name) = (settings.clone(), text("setting"));
    tokio::spawn(async move {
        loop {
            if let Ok(first) = reader.get_config(name.clone(), GROUP.into()).await {
                reader.add_listener(name, GROUP.into(), known.clone()).await.unwrap();
                return known.notify(first);
            }
            tokio::time::sleep(PAUSE).await;
        }
    });
    let mut lines = BufReader::new(stdin()).lines();
    while let Some(version) = lines.next_line().await? {
        naming.register_instance(text("service"), None, own(&version)).await?;
        settings.publish_config(text("setting"), GROUP.into(), version, None).await?;
    }
    naming.deregister_instance(text("service"), None, own("")).await?;
    std::process::exit(0)
}
