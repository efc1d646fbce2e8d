package overview

import (
	"objstore/admin"
	"objstore/console/internal/ui"
)

// backlogsPage is the data of backlogs.html.
type backlogsPage struct {
	admin.BacklogList
	Pager ui.Pager
}

// failuresPage is the data of replication-failed.html.
type failuresPage struct {
	admin.ReplicationFailures
	Pager ui.Pager
}

func showBacklogs(c *ui.Call) error {
	after := c.R.URL.Query().Get("after")
	list, err := c.Admin().Backlogs(c.R.Context(), admin.BacklogQuery{After: after})
	if err != nil {
		return err
	}
	return c.Render("backlogs.html", "Backlogs", &backlogsPage{list, cursorPager("backlogs", "", after, list.Next)})
}

func showFailures(c *ui.Call) error {
	bucket, after := c.R.URL.Query().Get("bucket"), c.R.URL.Query().Get("after")
	list, err := c.Admin().ReplicationFailures(c.R.Context(), bucket, after)
	if err != nil {
		return err
	}
	return c.Render("replication-failed.html", "Not copied", &failuresPage{list, cursorPager("backlogs/failed", bucket, after, list.Next)})
}

// cursorPager pages through a list that can only be read forwards.
func cursorPager(page, bucket, after, next string) (p ui.Pager) {
	if after != "" {
		p.First = ui.URL(page, "bucket", bucket)
	}
	if next != "" {
		p.Next = ui.URL(page, "bucket", bucket, "after", next)
	}
	return p
}
