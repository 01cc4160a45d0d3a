//! The page on a phone, zoomed, on paper and in a screen reader, and how often it is redrawn.

use serde_json::json;

use super::*;

/// Lists the text in the header and the view whose contrast is below WCAG's 4.5.
pub(super) const PALE_TEXT: &str = "(() => {
    const canvas = new OffscreenCanvas(1, 1).getContext('2d');
    const luminance = (layers) => {
        for (const colour of layers) { canvas.fillStyle = colour; canvas.fillRect(0, 0, 1, 1); }
        const [r, g, b] = [...canvas.getImageData(0, 0, 1, 1).data].map((it) => it / 255)
            .map((it) => it <= 0.04045 ? it / 12.92 : ((it + 0.055) / 1.055) ** 2.4);
        return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
    };
    const below = (it) =>
        it ? [...below(it.parentElement), getComputedStyle(it).backgroundColor] : [];
    return [...document.querySelectorAll('header *, main *')].filter((it) => {
        if (!it.innerText?.trim() || it.children.length > 0) return false;
        const { color, opacity } = getComputedStyle(it);
        const share = it.matches(':disabled, [aria-disabled]') ? 100 : 100 * opacity;
        const ink = `color-mix(in srgb, ${color} ${share}%, transparent)`;
        const ratio = luminance(below(it)) / luminance([...below(it), ink]);
        return Math.max(ratio, 1 / ratio) < 4.5;
    }).map((it) => it.outerHTML);
})()";

/// Lists the ring's labels that overlap a node or each other.
const COVERED_LABELS: &str = "(() => {
    const labels = [...document.querySelectorAll('.ring .note, .ring .trip text')];
    const all = [...labels, ...document.querySelectorAll('.ring .body')];
    const overlap = (a, b) => a.x < b.x + b.width && b.x < a.x + a.width
        && a.y + 4 < b.y + b.height && b.y + 4 < a.y + a.height;
    return labels.filter((a) => all.some((b) => a !== b && overlap(a.getBBox(), b.getBBox())))
        .map((it) => it.textContent);
})()";

#[tokio::test]
#[ignore = "needs Chromium"]
async fn the_cluster_is_readable_on_a_phone_zoomed_aloud_and_on_paper() {
    let mut browser = Browser::start().await;
    let playground = Playground::start(quorate(), &["--nodes", "7"]);
    browser.open(&playground.page).await;
    browser.until("document.querySelectorAll('.trip').length === 6").await;
    // The second size is 1280 by 800 at a zoom of 200%.
    for (width, height, dark) in [(390, 844, false), (640, 400, true)] {
        browser.look(Look { width, height, dark }).await;
        let fills = "(({ width, height }) => width > 0.85 * innerWidth && height > 350)\
             (document.querySelector('.ring svg').getBoundingClientRect())";
        browser.until(fills).await;
        browser.until("document.documentElement.scrollHeight > innerHeight").await;
        browser.until(&format!("{COVERED_LABELS}.length === 0")).await;
        assert_eq!(browser.value(FAULTS).await, "", "{width}");
        assert_eq!(browser.value(PALE_TEXT).await, json!([]), "{width}");
    }

    let stops = "[...document.querySelectorAll('.ring [tabindex]')].slice(0, 7)\
         .map((it) => it.dataset.node).join('')";
    assert_eq!(browser.value(stops).await, "1234567", "Tab reaches the nodes before the links");
    assert_eq!(browser.value("document.querySelectorAll('h1').length").await, 1);
    let logs = "document.querySelectorAll('.cells[role=img][aria-label$=entries]').length";
    assert_eq!(browser.value(logs).await, 7, "a log is read as a whole, not cell by cell");

    // The dots move, but without an animation, which would paint every frame.
    for step in [1, 2] {
        browser.until(&format!("document.body.dataset.step === '{step}'")).await;
    }
    assert_eq!(browser.value("document.getAnimations().length").await, 0);

    browser.call("Emulation.setEmulatedMedia", json!({"media": "print"})).await;
    let controls = "[...document.querySelectorAll('nav, button, input, select')]\
         .filter((it) => it.checkVisibility()).length";
    assert_eq!(browser.value(controls).await, 0);
    assert_eq!(playground.end().0, Some(0));
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn lag_is_given_in_time_and_only_from_a_tenth_of_a_second() {
    let mut browser = Browser::start().await;
    let module = include_str!("../../src/server/ui/page/lag.js");
    let source = module.replace("import ", "// ").replace("export ", "");
    let script = format!(
        "(() => {{ const counted = String; {source}
            [1000, 1100, 1200].forEach((last, second) => recordGrowth(last, 1000 * second));
            return [1200, 1196, 1049, 900].map((own) => behind(own, 1200)); }})()"
    );
    let expected = ["up to date", "up to date", "151 entries, 1.5 s behind", "300 entries behind"];
    assert_eq!(browser.value(&script).await, json!(expected));
}
