package ui

import (
	"errors"
	"testing"
	"testing/synctest"
)

func TestOfTwoRequestsThatOutgrowTheBudgetOneFinishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := NewBudget(100)
		first, second := budget.Reserve(t.Context(), "alice"), budget.Reserve(t.Context(), "bob")
		if err := errors.Join(first.Grow(40), second.Grow(40)); err != nil {
			t.Fatal(err)
		}
		grown := make(chan error, 1)
		go func() { grown <- first.Grow(30) }()
		synctest.Wait()
		if err := second.Grow(30); !errors.Is(err, errBusy) {
			t.Errorf("the second request got %v", err)
		}
		if err := second.Grow(1); !errors.Is(err, errBusy) {
			t.Errorf("the second request's error page got %v", err)
		}
		second.Release()
		if err := <-grown; err != nil {
			t.Errorf("the first request got %v", err)
		}
	})
}
