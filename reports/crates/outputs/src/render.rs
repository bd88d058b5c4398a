//! Draws the charts, and fills the templates of the pages.
//!
//! plotters draws through our own backend (`canvas`). The templates escape everything from the record.

use minijinja::{AutoEscape, Environment, context, syntax::SyntaxConfig, value::Serde};
use serde::{Serialize, Serializer};

use crate::chart::{Chart, Plot, Width};
use sheet::Caption;

mod bars;
mod canvas;
mod curves;
mod dots;
mod hint;
mod history;
mod load_curve;
mod marks;
mod parts;
mod replay;
mod scaling;
mod sheet;
mod stack;
mod sweep;
mod time;
mod timeline;
mod value_labels;

const TEMPLATES: [(&str, &str); 7] = [
    ("sweep.html", include_str!("render/sweep.html")),
    ("page.html", include_str!("render/page.html")),
    ("runs.html", include_str!("render/runs.html")),
    ("index.html", include_str!("render/index.html")),
    ("history.html", include_str!("render/history.html")),
    ("head.html", include_str!("render/head.html")),
    ("macros.html", include_str!("render/macros.html")),
];
const EXPLORE: &str = include_str!("render/explore.js");
const FOLDS: &str = include_str!("render/folds.js");
const STYLE: &str = include_str!("render/page.css");
const CHART_STYLE: &str = include_str!("render/chart.css");

/// Fills the template of that name with a view.
pub fn html_page(template: &str, view: &impl Serialize) -> Result<String, minijinja::Error> {
    let mut environment = Environment::new();
    environment.set_auto_escape_callback(|_| AutoEscape::Html);
    environment.set_syntax(SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build()?);
    environment.add_global("style", format!("{CHART_STYLE}{STYLE}"));
    environment.add_global("explore", EXPLORE);
    environment.add_global("folds_script", FOLDS);
    for (name, source) in TEMPLATES {
        environment.add_template(name, source)?;
    }
    environment.get_template(template)?.render(Serde(view))
}

/// A chart as SVG files: name and content.
pub fn standalone(chart: &Chart) -> Vec<(String, String)> {
    // A standalone file cannot use the page's style sheet.
    let style = format!("<style>{CHART_STYLE}</style></svg>");
    let file = |variant: Variant| (format!("{}.svg", variant.id), variant.svg.replacen("</svg>", &style, 1));
    variants(chart).into_iter().map(file).collect()
}

/// A template gets a chart as it is drawn.
impl Serialize for Chart {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        context! { caption => &self.caption, variants => Serde(variants(self)), table => Serde(&self.table) }
            .serialize(serializer)
    }
}

/// A chart, drawn for one width of the page.
#[derive(Serialize)]
struct Variant {
    id: String,
    /// `wide`, `narrow` or `any`.
    class: &'static str,
    svg: String,
}

fn variants(chart: &Chart) -> Vec<Variant> {
    if chart.widths.is_empty() {
        return vec![Variant {
            id: chart.id.clone(),
            class: "any",
            svg: draw(chart, &chart.id, Width::Narrow),
        }];
    }
    let variant = |width: &Width| {
        let suffix = if *width == Width::Wide { "wide" } else { "narrow" };
        let id = format!("{}-{suffix}", chart.id);
        Variant {
            svg: draw(chart, &id, *width),
            id,
            class: if chart.widths.len() == 1 { "any" } else { suffix },
        }
    };
    chart.widths.iter().map(variant).collect()
}

fn draw(chart: &Chart, id: &str, width: Width) -> String {
    let caption = &Caption { id, title: &chart.title, description: &chart.description };
    match &chart.plot {
        Plot::Dots(plot) => dots::draw(caption, plot, width),
        Plot::Percentiles { curves, highest, limits } => {
            curves::percentiles(caption, curves, *highest, limits, width)
        }
        Plot::Rates { curves, limits } => curves::rates(caption, curves, limits, width),
        Plot::LoadCurve(plot) => load_curve::draw(caption, plot, width),
        Plot::Parts(plot) => parts::draw(caption, plot),
        Plot::Panel(plot) => time::draw(caption, plot),
        Plot::Timeline(plot) => plot.draw(caption, width),
        Plot::Replay(plot) => replay::draw(caption, plot, width),
        Plot::Stack(plot) => stack::draw(caption, plot, width),
        Plot::Scaling(plot) => scaling::draw(caption, plot, width),
        Plot::Sweep(plot) => sweep::draw(caption, plot, width),
        Plot::Bars(plot) => bars::draw(caption, plot, width),
        Plot::History(plot) => history::draw(caption, plot),
    }
}
