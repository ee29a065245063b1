//! A small WebDriver client for headless Chromium.
//!
//! Uses the `chromedriver` on `PATH`, or unpacks Debian's with its browser under `target/tools`.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use e2e::http_client::HttpClient;
use harness::pki::{Ca, Issued};
use harness::{Folder, Namespaces, Port, Tool, poll};
use http::Method;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};

/// WebDriver's codes for keys.
pub const TAB: &str = "\u{e004}";
pub const ENTER: &str = "\u{e007}";

/// The size of the browser's window.
#[derive(Clone, Copy, Debug)]
pub enum Screen {
    Desktop,
    Phone,
}

/// A browser with one window, 1,280 pixels wide. Killed on drop.
pub struct Browser {
    driver: Child,
    client: HttpClient,
    /// The path of the session's commands.
    session: String,
    /// The browser runs on its hub.
    pub network: Arc<Namespaces>,
    _held: (Port, Folder),
}

impl Browser {
    /// Moves the calling thread into a network namespace, where the browser's own lookups reach
    /// nothing, and starts the browser there. Servers must be started afterwards.
    pub async fn start() -> Self {
        Self::launch(0, Folder::new("browser").unwrap()).await
    }

    /// Like [`start`](Self::start), with room for `members` in the network. The browser trusts `ca`
    /// and presents `certificate`, both imported as the manual describes.
    pub async fn with_certificate(members: usize, ca: &Ca, certificate: &Issued) -> Self {
        let folder = Folder::new("browser").unwrap();
        import(folder.path(), ca, certificate);
        Self::launch(members, folder).await
    }

    /// `folder` is the browser's home directory.
    async fn launch(members: usize, folder: Folder) -> Self {
        harness::oxetcd().unwrap();
        let mut command = Tool::find("chromedriver", "chromium-driver").unwrap().command(None);
        let network = Arc::new(Namespaces::new(members).unwrap());
        network.enter().unwrap();
        let port = Port::take().unwrap();
        // Without this setting, a dialog asks which certificate to present.
        let any_certificate = json!({ "*,*": { "setting": { "filters": [{}] } } });
        let settings = json!({ "profile.content_settings.exceptions.auto_select_certificate": any_certificate });
        let mut options = json!({ "args": arguments(folder.path()), "prefs": settings });
        if let Some(browser) = prepare_unpacked(&mut command, folder.path()) {
            options["binary"] = json!(browser);
        }
        command.arg(format!("--port={}", port.number())).env("HOME", folder.path());
        command.envs(
            ["DBUS_SESSION_BUS_ADDRESS", "DBUS_SYSTEM_BUS_ADDRESS"].map(|it| (it, "disabled:")),
        );
        let driver = command.stdout(Stdio::null()).process_group(0).spawn().unwrap();
        let client = HttpClient::new(([127, 0, 0, 1], port.number()).into(), None);
        let session = "/session".to_owned();
        let mut browser = Self { driver, client, session, network, _held: (port, folder) };
        let listens = async || browser.client.send(Method::GET, "/status", "").await.is_ok();
        poll::until_async("chromedriver listens", listens).await;
        let wanted =
            json!({ "goog:chromeOptions": options, "goog:loggingPrefs": { "browser": "ALL" } });
        let session = browser.post("", json!({ "capabilities": { "alwaysMatch": wanted } })).await;
        browser.session = format!("/session/{}", session["sessionId"].as_str().unwrap());
        browser
    }

    async fn send(&self, method: Method, path: &str, body: &str) -> Value {
        let url = format!("{}{path}", self.session);
        let response = self.client.send(method, &url, body).await.unwrap();
        let mut reply: Value = serde_json::from_slice(response.body()).unwrap();
        assert!(response.status().is_success(), "{path} {body}: {}", reply["value"]["message"]);
        reply["value"].take()
    }

    async fn post(&self, path: &str, body: Value) -> Value {
        self.send(Method::POST, path, &body.to_string()).await
    }

    pub async fn open(&self, url: &str) {
        self.post("/url", json!({ "url": url })).await;
    }

    pub async fn reload(&self) {
        self.post("/refresh", json!({})).await;
    }

    /// Evaluates an expression. The page's Content-Security-Policy does not apply to it.
    pub async fn evaluate(&self, expression: &str) -> Value {
        self.post("/execute/sync", json!({ "script": format!("return {expression}"), "args": [] }))
            .await
    }

    /// The visible text of each element that the CSS selector matches.
    pub async fn texts(&self, selector: &str) -> Vec<String> {
        let all =
            format!("[...document.querySelectorAll({})].map(e => e.innerText)", json!(selector));
        serde_json::from_value(self.evaluate(&all).await).unwrap()
    }

    pub async fn text(&self, selector: &str) -> String {
        self.texts(selector).await.join("\n")
    }

    /// Clicks the first element that the selector matches, and waits for the next page.
    pub async fn follow(&self, selector: &str) {
        let found =
            self.post("/element", json!({ "using": "css selector", "value": selector })).await;
        let id = found.as_object().and_then(|found| found.values().next()?.as_str()).unwrap();
        self.leave_page(self.post(&format!("/element/{id}/click"), json!({}))).await;
    }

    /// Clicks a point of the screen with the mouse.
    pub async fn click_at(&self, x: u32, y: u32) {
        let actions = json!([
            { "type": "pointerMove", "x": x, "y": y, "duration": 0 },
            { "type": "pointerDown", "button": 0 },
            { "type": "pointerUp", "button": 0 },
        ]);
        let mouse = json!({ "type": "pointer", "id": "mouse", "actions": actions });
        self.post("/actions", json!({ "actions": [mouse] })).await;
    }

    /// Sends keys to the focused element.
    pub async fn press(&self, keys: &str) {
        let stroke =
            |key: char| ["keyDown", "keyUp"].map(|kind| json!({ "type": kind, "value": key }));
        let actions: Vec<Value> = keys.chars().flat_map(stroke).collect();
        let keyboard = json!({ "type": "key", "id": "keyboard", "actions": actions });
        self.post("/actions", json!({ "actions": [keyboard] })).await;
    }

    /// Presses the keys and then Enter, and waits for the next page.
    pub async fn submit(&self, keys: &str) {
        self.leave_page(self.press(&format!("{keys}{ENTER}"))).await;
    }

    async fn leave_page(&self, action: impl Future) {
        self.evaluate("window.isOld = true").await;
        action.await;
        let is_new = "!window.isOld && document.readyState == 'complete'";
        self.wait_for(is_new).await;
    }

    pub async fn wait_for(&self, condition: &str) {
        poll::until_async(condition, async || self.evaluate(condition).await == true).await;
    }

    pub async fn prefer_dark(&self) {
        let features = json!({ "features": [{ "name": "prefers-color-scheme", "value": "dark" }] });
        let command = json!({ "cmd": "Emulation.setEmulatedMedia", "params": features });
        self.post("/goog/cdp/execute", command).await;
    }

    pub async fn resize(&self, screen: Screen) {
        let phone = json!({ "width": 390, "height": 844, "deviceScaleFactor": 1, "mobile": true });
        let (command, params, width) = match screen {
            Screen::Desktop => ("Emulation.clearDeviceMetricsOverride", json!({}), "> 1000"),
            Screen::Phone => ("Emulation.setDeviceMetricsOverride", phone, "== 390"),
        };
        self.post("/goog/cdp/execute", json!({ "cmd": command, "params": params })).await;
        self.wait_for(&format!("document.documentElement.clientWidth {width}")).await;
    }

    pub async fn save_screenshot(&self, name: &str) {
        let image = self.send(Method::GET, "/screenshot", "").await;
        let image = BASE64_STANDARD.decode(image.as_str().unwrap()).unwrap();

        let folder = harness::target_folder().join("screenshots");
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join(format!("{name}.png")), image).unwrap();
    }

    /// Checks that the page fits both screens, has no script and broke no policy. Saves a
    /// screenshot of each screen in `target/screenshots`.
    pub async fn check_page(&self, name: &str) {
        let too_wide = "[...document.querySelectorAll('html, .card')]\
                        .filter(e => e.scrollWidth > e.clientWidth).map(e => e.innerText)";
        for screen in [Screen::Phone, Screen::Desktop] {
            self.resize(screen).await;
            self.save_screenshot(&format!("{name}-{screen:?}").to_lowercase()).await;
            assert_eq!(self.evaluate(too_wide).await, json!([]), "{name} on a {screen:?}");
        }

        let injected = self.texts("script, iframe, main img, [onerror], [style]").await;
        assert!(injected.is_empty(), "{name}: {injected:?}");
        let log = self.post("/se/log", json!({ "type": "browser" })).await;
        let mut entries = log.as_array().unwrap().iter();
        assert!(entries.all(|entry| entry["source"] != "security"), "{name}: {log}");
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.driver), Signal::KILL);
        let _ = self.driver.wait();
    }
}

/// Creates Chromium's certificate database in the directory `home`.
fn import(home: &Path, ca: &Ca, certificate: &Issued) {
    let openssl = Tool::find("openssl", "openssl").unwrap();
    let certutil = Tool::find("certutil", "libnss3-tools").unwrap();
    let pk12util = certutil.sibling("pk12util");
    std::fs::create_dir_all(home.join(".pki/nssdb")).unwrap();

    let [ca, cert, key] = [&ca.cert_file, &certificate.cert_file, &certificate.key_file]
        .map(|path| path.display().to_string());
    for (tool, words) in [
        (&openssl, format!("pkcs12 -export -in {cert} -inkey {key} -out p12 -passout pass:pw")),
        (&certutil, "-d sql:.pki/nssdb -N --empty-password".to_owned()),
        (&pk12util, "-d sql:.pki/nssdb -i p12 -W pw".to_owned()),
        (&certutil, format!("-d sql:.pki/nssdb -A -n etcd-ca -t C,, -i {ca}")),
    ] {
        harness::succeed(tool.command(None).args(words.split(' ')).current_dir(home));
    }
}

fn arguments(folder: &Path) -> Vec<String> {
    let flags = "--headless --disable-gpu --disable-quic --no-first-run --no-proxy-server \
                 --disable-background-networking --disable-component-update --disable-sync \
                 --disable-dev-shm-usage --remote-debugging-pipe --window-size=1280,1100";
    let mut arguments: Vec<String> = flags.split(' ').map(str::to_owned).collect();
    arguments.push(
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE 10.98.0.*".to_owned(),
    );
    arguments.push(format!("--user-data-dir={}", folder.join("profile").display()));
    // Chromium's sandbox refuses to run as root.
    arguments.extend(rustix::process::geteuid().is_root().then(|| "--no-sandbox".to_owned()));
    arguments
}

/// If the driver was unpacked, lets its browser find the unpacked libraries and fonts, and returns
/// that browser.
fn prepare_unpacked(driver: &mut Command, folder: &Path) -> Option<PathBuf> {
    let (_, libraries) = driver.get_envs().find(|(name, _)| *name == "LD_LIBRARY_PATH")?;
    let mut libraries: Vec<PathBuf> = std::env::split_paths(libraries?).collect();
    let usr = Path::new(driver.get_program()).ancestors().nth(2)?.to_owned();
    libraries.extend([libraries[0].join("pulseaudio"), usr.join("lib/chromium")]);
    let (fonts, config) = (usr.join("share/fonts"), folder.join("fonts.conf"));
    let families = [("sans-serif", "DejaVu Sans"), ("monospace", "DejaVu Sans Mono")].map(
        |(generic, font)| {
            format!(
                "<alias><family>{generic}</family><prefer><family>{font}</family></prefer></alias>"
            )
        },
    );
    let (fonts, cache, families) = (fonts.display(), folder.display(), families.concat());
    let text = format!(
        "<fontconfig><dir>{fonts}</dir><cachedir>{cache}</cachedir>{families}</fontconfig>"
    );
    std::fs::write(&config, text).unwrap();
    driver.env("LD_LIBRARY_PATH", std::env::join_paths(libraries).unwrap());
    driver.env("FONTCONFIG_FILE", config);
    Some(usr.join("lib/chromium/chromium"))
}
