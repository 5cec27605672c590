#!/usr/bin/env python3
import replaced

replaced.forward(__file__)
