// Package friend lets a public type offer methods to the other packages of this module, without adding them to its API.
//
// The type embeds an Access under an unexported alias. It thereby gains a method that only this package can call, and
// other modules cannot import this package. The compiler checks both the argument and the result of Of.
package friend

// Access holds a value whose methods are for this module only.
type Access[T any] struct{ value T }

// Grant returns an Access for which Of returns value.
func Grant[T any](value T) Access[T] { return Access[T]{value} }

//lint:ignore U1000 Of calls it through a generic interface.
func (a Access[T]) granted() T { return a.value }

// Of returns the value of the Access that owner embeds.
func Of[T any](owner interface{ granted() T }) T { return owner.granted() }

//lint:ignore U1000 Field calls it through a generic interface.
func (a *Access[T]) field() *T { return &a.value }

// Field returns the address of the value of the Access that owner embeds. It is for a type without a constructor that
// could call Grant.
func Field[T any](owner interface{ field() *T }) *T { return owner.field() }
