//! The report of a drill as one page that needs no other file, to be mailed or archived.

use cib_xml::escaped_text;
use common_text::format::duration;

use super::report::{Report, Step, Verdict};

const STYLE: &str = "\
:root { color-scheme: light dark; font: 16px/1.5 system-ui, sans-serif }
body { max-width: 60rem; margin: 2rem auto; padding: 0 1rem }
table { border-collapse: collapse; width: 100% }
th, td { padding: .3rem .6rem; border-bottom: 1px solid #8884; text-align: left; vertical-align: top }
.figure { text-align: right; white-space: nowrap; width: 1% }
.good { color: #1a7f37 } .bad { color: #d1242f; font-weight: 600 }
.when { width: 30% } .when svg { width: 100%; height: .8rem; fill: #4a7fd0 }";

impl Report {
    pub fn to_html(&self) -> String {
        let mut page = format!(
            "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
             <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
             <title>Failover drill</title>\n<style>\n{STYLE}\n</style>\n</head>\n<body>\n<h1>Failover drill</h1>\n"
        );
        page += &format!(
            "<p class=\"{}\">{}</p>\n",
            class_of(self.verdict),
            escaped_text(&self.summary)
        );
        for sentence in std::iter::once(self.origin()).chain(self.notes()) {
            page += &format!("<p>{}</p>\n", escaped_text(&sentence));
        }

        page += "<table>\n<tr><th>Step</th><th class=\"figure\">Forecast</th><th class=\"figure\">Measured</th><th>Result</th></tr>\n";
        for step in &self.steps {
            page += &row(step);
        }
        page += "</table>\n";

        for step in self.steps.iter().filter(|step| !step.timeline.is_empty()) {
            page += &details(step);
        }
        page + "</body>\n</html>"
    }
}

fn class_of(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Passed => "good",
        Verdict::Failed | Verdict::NotCaused => "bad",
        Verdict::Interrupted | Verdict::NotReached => "",
    }
}

fn row(step: &Step) -> String {
    let lines =
        Vec::from_iter(step.result_lines().iter().map(|line| escaped_text(line).to_string()));
    format!(
        "<tr><td>{}</td><td class=\"figure\">{}</td><td class=\"figure\">{}</td><td class=\"{}\">{}</td></tr>\n",
        escaped_text(&step.title),
        step.forecast(),
        step.measured(),
        class_of(step.verdict),
        lines.join("<br>")
    )
}

fn details(step: &Step) -> String {
    let mut section = format!("<h2>{}</h2>\n", escaped_text(&step.title));
    for client in &step.clients {
        section += &format!("<p>{}</p>\n", escaped_text(&client.sentence()));
    }

    section += "<table>\n";
    for (entry, (begin, width)) in step.timeline.iter().zip(step.bars()) {
        section += &format!(
            "<tr><td class=\"figure\">{}</td><td class=\"when\"><svg viewBox=\"0 0 1000 10\" preserveAspectRatio=\"none\">\
             <rect x=\"{begin}\" width=\"{width}\" height=\"10\"/></svg></td><td>{}</td></tr>\n",
            duration(entry.after_ms),
            escaped_text(&entry.text)
        );
    }
    section + "</table>\n"
}
