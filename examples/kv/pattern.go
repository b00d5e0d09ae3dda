package main

import "strings"

// A matcher tests keys against a pattern of KEYS or SCAN, as in Redis: * stands for any bytes, ? for one byte,
// [a-cx] for one of a, b, c and x, and [^a-cx] for any other one. A backslash takes away the meaning of the next byte. A
// class that does not end with ] ends with the pattern.
//
// All clients wait for it, so it reads each byte of a key only once. From the first * on, it follows all ways to match at
// the same time, by the shift-and algorithm: state i means that the first i elements have matched.
type matcher struct {
	pattern  string
	head     string      // the pattern before its first *
	elements []string    // the rest without its stars; each element stands for one byte
	stars    states      // states that a * follows, so that any byte keeps them; nil if the pattern has no *
	entered  [256]states // for each byte, the states whose last element stands for it; nil until a key has that byte
	current  states      // memory for matchTail
}

// states is a set with one bit for each state.
type states []uint64

func (s states) add(i int)      { s[i/64] |= 1 << (i % 64) }
func (s states) has(i int) bool { return s[i/64]>>(i%64)&1 != 0 }

func newMatcher(pattern string) *matcher {
	m := &matcher{pattern: pattern}
	rest := pattern
	for rest != "" && rest[0] != '*' {
		n, _ := matchByte(rest, 0)
		rest = rest[n:]
	}
	m.head = pattern[:len(pattern)-len(rest)]
	if rest == "" {
		return m
	}
	m.stars = make(states, len(rest)/64+1)
	m.current = make(states, len(m.stars))
	for rest != "" {
		n, _ := matchByte(rest, 0)
		if rest[0] == '*' {
			m.stars.add(len(m.elements))
		} else {
			m.elements = append(m.elements, rest[:n])
		}
		rest = rest[n:]
	}
	return m
}

func (m *matcher) match(key string) bool {
	if key == "" { // Redis does not look at the pattern then, but for a single *
		return m.pattern == "" || m.pattern == "*"
	}
	for head := m.head; head != ""; key = key[1:] {
		if key == "" {
			return false
		}
		n, ok := matchByte(head, key[0])
		if !ok {
			return false
		}
		head = head[n:]
	}
	if m.stars == nil {
		return key == ""
	}
	return len(m.elements) == 0 || m.matchTail(key)
}

// matchTail reports whether the rest of a key matches the pattern from its first * on.
func (m *matcher) matchTail(key string) bool {
	clear(m.current)
	m.current.add(0)
	for _, c := range []byte(key) {
		if m.entered[c] == nil {
			m.entered[c] = m.enteredBy(c)
		}
		entered, carry := m.entered[c], uint64(0)
		for i, word := range m.current {
			m.current[i] = (word<<1|carry)&entered[i] | word&m.stars[i]
			carry = word >> 63
		}
	}
	return m.current.has(len(m.elements))
}

func (m *matcher) enteredBy(c byte) states {
	entered := make(states, len(m.stars))
	for i, element := range m.elements {
		if _, ok := matchByte(element, c); ok {
			entered.add(i + 1)
		}
	}
	return entered
}

// matchByte reports whether the first element of a pattern, which has n bytes and is not *, stands for the byte c.
func matchByte(pattern string, c byte) (n int, ok bool) {
	switch {
	case pattern[0] == '?':
		return 1, true
	case pattern[0] == '[':
		return matchClass(pattern, c)
	case pattern[0] == '\\' && len(pattern) > 1:
		return 2, pattern[1] == c
	}
	return 1, pattern[0] == c
}

// matchClass is matchByte for a pattern that begins with [.
func matchClass(pattern string, c byte) (n int, ok bool) {
	class, not := strings.CutPrefix(pattern[1:], "^")
	for class != "" && class[0] != ']' {
		low, high, length := class[0], class[0], 1
		switch {
		case len(class) > 1 && class[0] == '\\':
			low, high, length = class[1], class[1], 2
		case len(class) > 2 && class[1] == '-':
			low, high, length = min(class[0], class[2]), max(class[0], class[2]), 3
		}
		ok = ok || low <= c && c <= high
		class = class[length:]
	}
	if class != "" {
		class = class[1:] // ]
	}
	return len(pattern) - len(class), ok != not
}
