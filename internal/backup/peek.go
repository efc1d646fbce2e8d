package backup

import "io"

// ReadHeader returns what a backup says about itself. It does not check the signature, which is at the end.
func ReadHeader(src io.Reader) (Header, error) {
	frames, err := newFrameReader(src, nil, nil)
	if err != nil {
		return Header{}, err
	}
	return frames.header, nil
}
