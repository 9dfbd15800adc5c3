//! The report of a drill as one page that needs no other file, to be mailed or archived.

use cib_xml::escaped_text;
use common_text::format::duration;

use super::report::{Bar, Report, Step, Verdict};

const STYLE: &str = "\
:root { color-scheme: light dark; font: 16px/1.5 system-ui, sans-serif }
body { max-width: 60rem; margin: 2rem auto; padding: 0 1rem }
table { border-collapse: collapse; width: 100% }
th, td { padding: .3rem .6rem; border-bottom: 1px solid #8884; text-align: left; vertical-align: top }
.figure { text-align: right; white-space: nowrap; width: 1% }
.good { color: #1a7f37 } .bad { color: #d1242f; font-weight: 600 } .doubtful { color: #9a6700; font-weight: 600 }
.when { width: 30% } .when svg { width: 100%; height: .8rem; fill: #4a7fd0 } .when .outage { fill: #d1242f }";

impl Report {
    pub fn to_html(&self) -> String {
        let mut page = format!(
            "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
             <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
             <title>Failover drill</title>\n<style>\n{STYLE}\n</style>\n</head>\n<body>\n<h1>Failover drill</h1>\n"
        );
        page += &format!(
            "<p class=\"{}\">{}</p>\n",
            class_of(self.verdict, self.is_good()),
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

        if !self.not_tested.is_empty() {
            let items = self
                .not_tested
                .iter()
                .map(|sentence| format!("<li>{}</li>\n", escaped_text(sentence)));
            page += &format!("<h2>Not tested</h2>\n<ul>\n{}</ul>\n", String::from_iter(items));
        }

        for step in
            self.steps.iter().filter(|step| !step.timeline.is_empty() || !step.clients.is_empty())
        {
            page += &details(step);
        }
        page + "</body>\n</html>"
    }
}

fn class_of(verdict: Verdict, is_good: bool) -> &'static str {
    match verdict {
        Verdict::Passed if is_good => "good",
        Verdict::Passed => "doubtful",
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
        class_of(step.verdict, step.is_good()),
        lines.join("<br>")
    )
}

fn details(step: &Step) -> String {
    let mut section = format!("<h2>{}</h2>\n", escaped_text(&step.title));
    for client in &step.clients {
        section += &format!("<p>{}</p>\n", escaped_text(&client.sentence()));
    }

    section += "<table>\n";
    for Bar { after_ms, text, begin, width, is_outage } in step.bars() {
        let class = if is_outage { " class=\"outage\"" } else { "" };
        section += &format!(
            "<tr><td class=\"figure\">{}</td><td class=\"when\"><svg viewBox=\"0 0 1000 10\" preserveAspectRatio=\"none\">\
             <rect{class} x=\"{begin}\" width=\"{width}\" height=\"10\"/></svg></td><td>{}</td></tr>\n",
            duration(after_ms),
            escaped_text(&text)
        );
    }
    section + "</table>\n"
}
