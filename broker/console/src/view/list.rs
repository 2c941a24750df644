//! A table that is filtered, sorted and paged on the broker, by the parameters `q`, `sort`, `order` and `page`.

use super::format::number;
use super::{empty, form, table_with};
use crate::visit::Visit;
use maud::{Markup, html};
use std::cmp::Ordering;

const PAGE_ROWS: usize = 50;

/// The title of a column, and the value by which it sorts.
pub enum Column<T> {
    /// The filter searches these columns.
    Text(&'static str, fn(&T) -> &str),
    Number(&'static str, fn(&T) -> Option<u64>),
    Plain(&'static str),
}

impl<T> Column<T> {
    fn title(&self) -> &'static str {
        let (Self::Text(title, _) | Self::Number(title, _) | Self::Plain(title)) = self;
        title
    }

    fn compare(&self, a: &T, b: &T) -> Ordering {
        match self {
            Self::Text(_, value) => value(a).cmp(value(b)),
            Self::Number(_, value) => value(a).cmp(&value(b)),
            Self::Plain(_) => Ordering::Equal,
        }
    }
}

pub struct List<'a, T> {
    visit: &'a Visit,
    columns: &'a [Column<T>],
    /// The rows of this page.
    pub rows: Vec<T>,
    /// The index of this page, and the rows on all pages.
    page: usize,
    total: usize,
}

impl<'a, T> List<'a, T> {
    /// `rows` are in their default order.
    pub fn new(visit: &'a Visit, columns: &'a [Column<T>], mut rows: Vec<T>) -> Self {
        let (params, wanted) = (&visit.params, visit.params.text("q").trim().to_lowercase());
        let matches = |row: &T| {
            columns
                .iter()
                .any(|it| matches!(it, Column::Text(_, value) if value(row).to_lowercase().contains(&wanted)))
        };
        rows.retain(|row| wanted.is_empty() || matches(row));
        if let Some(column) = columns.iter().find(|it| it.title().eq_ignore_ascii_case(params.text("sort"))) {
            let is_descending = params.text("order") == "descending";
            rows.sort_by(|a, b| if is_descending { column.compare(b, a) } else { column.compare(a, b) });
        }
        let total = rows.len();
        let page =
            params.text("page").parse().unwrap_or(1_usize).min(total.div_ceil(PAGE_ROWS)).saturating_sub(1);
        Self {
            visit,
            columns,
            rows: rows.into_iter().skip(page * PAGE_ROWS).take(PAGE_ROWS).collect(),
            page,
            total,
        }
    }

    /// The search field, followed by further `fields`.
    pub fn filter(&self, label: &str, fields: Markup) -> Markup {
        let params = &self.visit.params;
        html! {
            form.filter role="search" {
                input type="search" name="q" value=(
                    params.text("q")
                ) placeholder=(label) aria-label=(label) aria-keyshortcuts="/" autocomplete="off";
                (form::hidden(params, &["id", "sort", "order"]))
                (fields)
            }
        }
    }

    pub fn table(&self, if_empty: Markup, cells: impl Fn(&T) -> Markup) -> Markup {
        let headings = html! { @for column in self.columns { (self.heading(column)) } };
        self.paged(if_empty, table_with(headings, html! { @for row in &self.rows { tr { (cells(row)) } } }))
    }

    /// Follows `rows` with the links to the other pages.
    pub fn paged(&self, if_empty: Markup, rows: Markup) -> Markup {
        let (first, link) =
            (self.page * PAGE_ROWS, |page: usize| self.visit.url(&[("page", &page.to_string())]));
        html! {
            @if self.total > 0 { (rows) }
            @else if self.visit.params.has("q") { (empty("Nothing matches", "Try a shorter filter.")) }
            @else { (if_empty) }
            @if self.total > PAGE_ROWS {
                nav.pages aria-label="Pages" {
                    span.muted {
                        (number(first + 1)) "–" (number(first + self.rows.len())) " of " (number(self.total))
                    }
                    @if first > 0 { a.button href=(link(self.page)) { "Previous" } }
                    @if first + PAGE_ROWS < self.total { a.button href=(link(self.page + 2)) { "Next" } }
                }
            }
        }
    }

    fn heading(&self, column: &Column<T>) -> Markup {
        let (params, title, is_number) =
            (&self.visit.params, column.title(), matches!(column, Column::Number(..)));
        let name = |is_descending| if is_descending { "descending" } else { "ascending" };
        let is_descending =
            title.eq_ignore_ascii_case(params.text("sort")).then(|| params.text("order") == name(true));
        let next = name(is_descending.map_or(is_number, |it| !it));
        html! {
            @if let Column::Plain(_) = column { th scope="col" { (title) } }
            @else {
                th.number[is_number] scope="col" aria-sort=[is_descending.map(name)] {
                    a href=(self.visit.url(&[
                        ("sort", &title.to_lowercase()),
                        ("order", next),
                        ("page", ""),
                    ])) {
                        (title)
                    }
                }
            }
        }
    }
}
