#!/usr/bin/env python3
"""Makes one page of each kind, and drives its links, its folds and its print view in a browser.

    reports/tests/pages.py chromium|firefox QUEUEBENCH

Needs the browser and its driver (`chromedriver` or `geckodriver`) on the PATH, and the packages `selenium` and `pypdf`.
"""

import argparse
import base64
import io
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from pypdf import PdfReader
from selenium import webdriver
from selenium.webdriver.common.by import By
from selenium.webdriver.remote.webdriver import WebDriver

LOAD = "compare queues --backends memory --rate 50/s --duration 500ms --work 2ms --set warm_up=0s"
RUNS = {
    "plain": f"{LOAD} --trials 2 --hold 1s --gate p99<1ms",
    "curve": "compare queues --backends memory --rate 100/s --duration 1s --work 20ms --consumers 3 --trials 1 --curve",
    "sweep": f"{LOAD} --trials 1 --sweep consumers=2,3",
    "objective": f"{LOAD} --trials 1 --slo p99<1s --headroom 1",
    "search": "capacity --backends memory --slo p99<1s --from 50/s --to 100/s --duration 500ms --trials 1",
}
# Clicks a link within the page, and returns its text with that of its target, or null if the target is not in view.
FOLLOW = """
const link = arguments[0];
document.querySelectorAll("details").forEach(fold => fold.open = fold.contains(link));
link.click();
const target = document.getElementById(link.getAttribute("href").slice(1));
const box = target && target.getBoundingClientRect();
const isInView = box && target.checkVisibility() && box.bottom > 0 && box.top < innerHeight;
return [link.textContent, isInView ? target.innerText : null];
"""


def make_pages(program: Path, folder: Path) -> list[Path]:
    def start(command: str) -> subprocess.Popen[bytes]:
        words = [str(program), *command.split()]
        return subprocess.Popen(words, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def finish(process: subprocess.Popen[bytes]) -> None:
        output, _ = process.communicate(timeout=300)
        # A gate fails on purpose.
        if process.returncode not in (0, 3):
            sys.exit(output.decode())

    for process in [start(f"{command} --name {name} --out {name}") for name, command in RUNS.items()]:
        finish(process)
    finish(start("report plain/latest objective/latest plain/latest --out comparison.html"))
    finish(start("report objective/latest --baseline plain/latest --out baseline.html"))
    finish(start("history --in sweep --out history.html"))
    finish(start("runs --in plain --page"))
    further = [
        "sweep/latest/points/1/index.html",
        "comparison.html",
        "baseline.html",
        "history.html",
        "plain/index.html",
    ]
    return [folder / page for page in [*(f"{name}/latest/index.html" for name in RUNS), *further]]


def numbers(text: str) -> list[float]:
    return [float(number) for number in re.findall(r"\d+(?:\.\d+)?", text.replace(",", ""))]


def has_figure(rows: str, figure: str) -> bool:
    """The rows may have it with more digits, or in the next unit."""
    found = [number * unit for number in numbers(rows) for unit in (1e-3, 1, 1e3)]
    return all(any(abs(one - wanted) <= 0.005 * wanted for one in found) for wanted in numbers(figure))


def links(browser: WebDriver) -> Iterator[str]:
    page = browser.current_url
    for link in browser.find_elements(By.CSS_SELECTOR, "main a[href^='#']"):
        text, target = browser.execute_script(FOLLOW, link)
        if target is None:
            yield f"the link {text} shows no target"
        elif link.get_attribute("class") == "figure" and not has_figure(target, text):
            yield f"the figure {text} leads to rows that lack it: {target}"
    if browser.find_elements(By.CSS_SELECTOR, "table.answer, table.changes") and not browser.find_elements(
        By.CSS_SELECTOR, "a.figure"
    ):
        yield "no figure is a link"
    for address in {
        link.get_attribute("href") for link in browser.find_elements(By.CSS_SELECTOR, "a:not([href^='#'])")
    }:
        browser.get(str(address))
        if not browser.find_elements(By.ID, "answer"):
            yield f"{address} is no page of ours"
    browser.get("about:blank")
    browser.get(page)


def folds(browser: WebDriver) -> Iterator[str]:
    for fold in browser.find_elements(By.CSS_SELECTOR, "details.fold"):
        title = fold.find_element(By.TAG_NAME, "h2")
        closed_height = fold.size["height"]
        title.click()
        if fold.size["height"] <= closed_height:
            yield f"the fold {title.text} does not open"
        title.click()
        if fold.size["height"] != closed_height:
            yield f"the fold {title.text} does not close"


def print_view(browser: WebDriver) -> Iterator[str]:
    """A print has the summary and every figure of the table."""
    document = PdfReader(io.BytesIO(base64.b64decode(browser.print_page())))
    printed = "".join("".join(page.extract_text() for page in document.pages).split())
    for element in browser.find_elements(By.CSS_SELECTOR, "#answer, a.figure"):
        # Letters may be joined in print, and digits are not.
        for number in re.findall(r"\d[\d.,]*\d|\d", element.text):
            if number not in printed:
                yield f"the print lacks {number} of {element.text}"
    if "Skip to" in printed or not printed:
        yield "the print is not that of a report"


def installed(program: str) -> str:
    return shutil.which(program) or sys.exit(f"no {program} on the PATH")


def open_browser(name: str) -> WebDriver:
    if name == "firefox":
        of_firefox = webdriver.FirefoxOptions()
        of_firefox.add_argument("--headless")
        return webdriver.Firefox(of_firefox, webdriver.FirefoxService(installed("geckodriver")))
    of_chromium = webdriver.ChromeOptions()
    of_chromium.binary_location = installed("chromium")
    # Its sandbox does not start for root.
    for flag in ("--headless", "--no-sandbox"):
        of_chromium.add_argument(flag)
    return webdriver.Chrome(of_chromium, webdriver.ChromeService(installed("chromedriver")))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("browser", choices=["chromium", "firefox"])
    parser.add_argument("program", type=Path)
    arguments = parser.parse_args()
    problems = []
    with tempfile.TemporaryDirectory() as name:
        pages = make_pages(arguments.program.resolve(), Path(name))
        with open_browser(arguments.browser) as browser:
            browser.set_window_size(1280, 900)
            for page in pages:
                browser.get(page.as_uri())
                found = [*links(browser), *folds(browser), *print_view(browser)]
                problems += [f"{page.relative_to(name)}: {problem}" for problem in found]
    print("\n".join(problems) or f"{len(pages)} pages work in {arguments.browser}")
    sys.exit(bool(problems))


if __name__ == "__main__":
    main()
