// Opens the folds around the target of a link, which not every browser does. A print has the notes too.
(function () {
  function reveal(id) {
    var target = document.getElementById(id);
    for (var node = target; node; node = node.parentElement) if (node.tagName === "DETAILS") node.open = true;
    if (target) target.scrollIntoView();
  }
  document.addEventListener("click", function (event) {
    var link = event.target.closest("a");
    if (link && link.getAttribute("href").charAt(0) === "#") reveal(link.getAttribute("href").slice(1));
  });
  reveal(location.hash.slice(1));
  addEventListener("beforeprint", function () {
    document.querySelectorAll("#all-notes").forEach(function (fold) { fold.open = true; });
  });
})();
