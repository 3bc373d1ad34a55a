namespace Flotilla.Redis.HyperLogLogs;

/// <summary>Reads and writes the runs of a sparse value (<see cref="HyperLogLogFormat"/>). A run is a row of equal registers.</summary>
internal static class SparseRuns
{
    private const int MaxRank = 32;
    private const int MaxRankRun = 4;
    private const int MaxShortRun = 64;
    private const byte LongRun = 0x40;
    private const byte RankRun = 0x80;

    /// <summary>A single run of all registers, which are empty.</summary>
    public static ReadOnlySpan<byte> Empty => [0x7F, 0xFF];

    /// <summary>Removes the first run, and returns it. A truncated run is longer than all registers.</summary>
    public static (int Rank, int Length) Take(ref ReadOnlySpan<byte> runs)
    {
        var (rank, length, bytes) = runs switch
        {
            [>= RankRun and var code, ..] => (((code >> 2) & 0b11111) + 1, (code & 0b11) + 1, 1), // 1rrrrrnn
            [>= LongRun and var high, var low, ..] => (0, (((high & 0b111111) << 8) | low) + 1, 2), // 01nnnnnn nnnnnnnn
            [< LongRun and var code, ..] => (0, code + 1, 1), // 00nnnnnn
            _ => (0, int.MaxValue, 1),
        };
        runs = runs[bytes..];
        return (rank, length);
    }

    /// <summary>Encodes registers from the first to the last. It joins equal neighbours, so equal registers give equal bytes.</summary>
    /// <param name="buffer">Takes the runs. If they are longer, the registers need the dense form.</param>
    public ref struct Writer(Span<byte> buffer)
    {
        private readonly Span<byte> _buffer = buffer;
        private int _end;
        private bool _needsDenseForm;

        // The last registers, which are not encoded yet because equal ones may follow.
        private int _rank;
        private int _length;

        /// <summary>Adds any number of equal registers, or none.</summary>
        public void Add(int rank, int length)
        {
            if (length > 0 && rank != _rank)
            {
                Flush();
                _rank = rank;
            }

            _length += length;
        }

        /// <summary>Ends the runs. False if the registers need the dense form.</summary>
        public bool TryFinish(out ReadOnlySpan<byte> runs)
        {
            Flush();
            runs = _buffer[.._end];
            return !_needsDenseForm;
        }

        private void Flush()
        {
            if (_rank > 0)
            {
                _needsDenseForm |= _rank > MaxRank;
                for (var left = _length; left > 0; left -= MaxRankRun)
                {
                    Append(RankRun | ((_rank - 1) << 2) | (Math.Min(left, MaxRankRun) - 1));
                }
            }
            else if (_length > MaxShortRun)
            {
                Append(LongRun | ((_length - 1) >> 8));
                Append(_length - 1);
            }
            else if (_length > 0)
            {
                Append(_length - 1);
            }

            _length = 0;
        }

        private void Append(int code)
        {
            if (_end < _buffer.Length)
            {
                _buffer[_end++] = (byte)code;
            }
            else
            {
                _needsDenseForm = true;
            }
        }
    }
}
