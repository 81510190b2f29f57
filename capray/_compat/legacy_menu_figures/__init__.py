"""The Plotly figures that the reports of released versions had, for programs that call them."""
