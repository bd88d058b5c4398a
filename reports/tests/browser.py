#!/usr/bin/env python3
"""Opens reports in headless Chromium, light and dark, wide and narrow, and checks what no unit test can see.

    reports/tests/browser.py [--shots FOLDER] reports/runs/latest/index.html ...

Needs `chromium` on the PATH and the Python package `playwright`.
"""
import argparse
import itertools
import pathlib
import shutil
import sys

from playwright.sync_api import sync_playwright

# Texts whose contrast with what lies behind them is below WCAG's level AA.
LOW_CONTRAST = """() => {
  const pen = document.createElement("canvas").getContext("2d", { willReadFrequently: true });
  const luminance = layers => {
    for (const colour of layers) { pen.fillStyle = colour; pen.fillRect(0, 0, 1, 1); }
    const [r, g, b] = [...pen.getImageData(0, 0, 1, 1).data]
      .map(v => v / 255).map(v => v <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4);
    return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
  };
  const hasText = node => [...node.childNodes].some(child => child.nodeType === 3 && child.data.trim());
  return [...document.querySelectorAll("body *")].filter(node => hasText(node) && node.checkVisibility()).filter(node => {
    const style = getComputedStyle(node), behind = [];
    for (let outer = node; outer; outer = outer.parentElement) behind.unshift(getComputedStyle(outer).backgroundColor);
    const ratio = luminance(["#fff", ...behind]) / luminance([node instanceof SVGElement ? style.fill : style.color]);
    return Math.max(ratio, 1 / ratio) < (parseFloat(style.fontSize) >= 24 ? 3 : 4.5);
  }).map(node => node.outerHTML.slice(0, 120)).slice(0, 3);
}"""
# Names in the first chart that cover each other.
COLLISIONS = """() => {
  const texts = [...document.querySelectorAll(".overview text")].filter(node => node.checkVisibility());
  const meet = (a, b) => a.left < b.right && b.left < a.right && Math.abs(a.top - b.top) < 0.7 * a.height;
  return texts.filter((a, at) => texts.slice(0, at).some(b => meet(a.getBoundingClientRect(), b.getBoundingClientRect())))
    .map(node => node.textContent);
}"""
SCREEN_HEIGHT = 900
OVERFLOWS = "node => node.scrollWidth > node.clientWidth"
FOCUSED = "[...document.querySelectorAll('*')].indexOf(document.activeElement)"


def is_sweep(report):
    """A sweep's page has lines in place of the table, and no chart to explore."""
    return report.with_name("sweep.json").exists()


def first_screen(page, width):
    yield from (f"{name} covers another text" for name in page.evaluate(COLLISIONS))
    for target in page.evaluate("[...document.links].map(link => link.getAttribute('href'))"):
        # A sweep and its points link each other, and pages.py follows those.
        if not (target.endswith("index.html") or page.locator(f'[id="{target[1:]}"]').count()):
            yield f"the page does not hold {target}"
    # How many caveats there are depends on the machine.
    room = SCREEN_HEIGHT + sum(caveats.bounding_box()["height"] for caveats in page.locator(".limits").all())
    table = page.locator("table.answer").first
    is_small = 0 < table.locator("th[scope=row]").count() <= 5 and not page.locator(".faults").count() and table.locator(".flag").count() <= 2
    if width >= 1280 and is_small and table.evaluate("node => node.getBoundingClientRect().bottom") > room:
        yield "the table ends below the first screen"


def curve(page):
    """A point shows its values under the pointer, and when it has the focus."""
    point = page.locator(".point:visible").last
    if not point.count():
        return
    hint = point.locator(".hint")
    is_hidden = not hint.is_visible()
    point.locator("circle").hover()
    on_hover = hint.is_visible()
    page.mouse.move(0, 0)
    point.focus()
    if not (is_hidden and on_hover and hint.is_visible()):
        yield "a point of the curve does not show its values"
    point.blur()


def looks(page, width):
    page.evaluate("document.querySelectorAll('.fold').forEach(node => node.open = true)")
    if page.locator("html").evaluate(OVERFLOWS):
        yield "the page is wider than the window"
    if width >= 1280 and any(table.evaluate(OVERFLOWS) for table in page.locator(":is(main, section, .fold) > .scroll").all()):
        yield "a table does not fit"
    yield from (f"low contrast: {text}" for text in page.evaluate(LOW_CONTRAST))


def works(page):
    last = -1
    while page.evaluate("document.activeElement.id") != "explore-chart":
        page.keyboard.press("Tab")
        last, before = page.evaluate(FOCUSED), last
        if last <= before:
            yield "Tab does not lead to the chart in the order of the page"
            return
    value, chart = page.locator("#explore-value"), page.locator("#explore-chart")
    page.keyboard.press("ArrowRight")
    by_key = value.inner_text()
    chart.hover()
    if not by_key.startswith("At ") or value.inner_text() == by_key:
        yield "the arrow keys or the pointer give no value"
    lines = chart.locator("polyline").count()
    page.keyboard.press("+")
    page.get_by_label("Axis").and_(page.locator("select")).select_option("linear")
    page.locator("#explore-tools button").first.click()
    page.reload()
    if chart.locator("polyline").count() != lines - 1 or not all(part in page.url for part in ("axis=linear", "to=")):
        yield "the link does not keep the view"


def check(browser, report, shots):
    url = report.resolve().as_uri()
    for scheme, width in itertools.product(("light", "dark"), (1280, 360)):
        page, found = browser.new_page(color_scheme=scheme, viewport={"width": width, "height": SCREEN_HEIGHT}), []
        page.on("console", lambda message: message.type == "error" and found.append(message.text))
        page.on("pageerror", lambda error: found.append(str(error)))
        page.on("request", lambda request: request.url.startswith((url, "data:")) or found.append(f"asks for {request.url}"))
        page.goto(url)
        if shots:
            page.screenshot(path=shots / f"{scheme}-{width}.png")
        found += [*first_screen(page, width), *curve(page), *looks(page, width), *([] if is_sweep(report) else works(page))]
        yield from (f"{report}, {scheme}, {width} px: {problem}" for problem in found)
        page.close()
    page = browser.new_page(java_script_enabled=False)
    page.goto(url)
    if not (page.locator("h1" if is_sweep(report) else "table.answer").first.is_visible() and page.locator("svg:visible").count()):
        yield f"{report}: does not read without script"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("reports", nargs="+", type=pathlib.Path)
    parser.add_argument("--shots", type=pathlib.Path, help="a folder for screenshots")
    arguments = parser.parse_args()
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium") or sys.exit("no chromium on the PATH"))
        problems = [problem for report in arguments.reports for problem in check(browser, report, arguments.shots)]
    print("\n".join(problems) or "the reports hold in Chromium")
    sys.exit(bool(problems))


if __name__ == "__main__":
    main()
