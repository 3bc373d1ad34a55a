using System.Globalization;
using System.Text;

namespace Flotilla.Cli.Bench;

/// <summary>Chooses keys: all equally often, a few very often (Zipf with 0.99, as in YCSB), or the newest most often.</summary>
internal sealed class KeyChooser
{
    private const string WholePrefix = "bench:";
    private const double Theta = 0.99;
    private readonly int _keys;
    private readonly int _keyBytes;
    private readonly string _prefix;
    private readonly Popularity _popularity;
    private readonly double _zetaN;
    private readonly double _alpha;
    private readonly double _eta;

    /// <summary>Chooses among <paramref name="keys"/> keys of <paramref name="keyBytes"/> bytes. Immutable and thread-safe.</summary>
    public KeyChooser(int keys, int keyBytes, Popularity popularity)
    {
        _keys = keys;
        _keyBytes = keyBytes;

        // Short keys have space for only the beginning of the prefix.
        var bytesBeforeDigits = keyBytes - DigitsOf(keys);
        _prefix = WholePrefix[..Math.Clamp(bytesBeforeDigits, 1, WholePrefix.Length)];
        _popularity = popularity;
        if (popularity != Popularity.Uniform)
        {
            // Gray et al., "Quickly generating billion-record synthetic databases" (SIGMOD 1994), as implemented in YCSB.
            for (var i = 1; i <= keys; i++)
            {
                _zetaN += 1 / Math.Pow(i, Theta);
            }

            _alpha = 1 / (1 - Theta);
            _eta = (1 - Math.Pow(2.0 / keys, 1 - Theta)) / (1 - ((1 + Math.Pow(0.5, Theta)) / _zetaN));
        }
    }

    /// <summary>The smallest key size that allows this many keys.</summary>
    public static int SmallestKeyBytes(int keys) => 1 + DigitsOf(keys);

    /// <summary>The prefix of all keys: <c>bench:</c>, or the part of it that fits.</summary>
    public ReadOnlyMemory<byte> Prefix => Encoding.ASCII.GetBytes(_prefix);

    /// <summary>Whether a key has the form of a benchmark's keys: the prefix, followed only by digits.</summary>
    public bool IsOne(ReadOnlySpan<byte> key) =>
        key.Length >= _keyBytes && key.StartsWith(Prefix.Span) && !key[_prefix.Length..].ContainsAnyExceptInRange((byte)'0', (byte)'9');

    /// <summary>Chooses the number of a key.</summary>
    /// <param name="random">The random generator.</param>
    /// <param name="records">Number of keys now. Only <see cref="Popularity.Latest"/> chooses keys that were added during the run.</param>
    public int Next(Random random, int records) => _popularity switch
    {
        Popularity.Uniform => random.Next(_keys),
        Popularity.Latest => records - 1 - Rank(random),

        // Zipf. Scatter the popular keys over the key space, because neighbouring keys would share pages in the storage engine.
        _ => (int)((uint)Scatter(Rank(random)) % (uint)_keys),
    };

    /// <summary>The key with this number: the prefix, then the number with leading zeros.</summary>
    public byte[] KeyOf(int number) =>
        Encoding.ASCII.GetBytes(_prefix + number.ToString(CultureInfo.InvariantCulture).PadLeft(_keyBytes - _prefix.Length, '0'));

    private static int DigitsOf(int keys) => (keys - 1).ToString(CultureInfo.InvariantCulture).Length;

    /// <summary>Draws a rank from the Zipf distribution; 0 is the most popular. The names are those of Gray's paper.</summary>
    private int Rank(Random random)
    {
        var u = random.NextDouble();
        var uz = u * _zetaN;
        var rank = uz switch
        {
            < 1 => 0,
            _ when uz < 1 + Math.Pow(0.5, Theta) => 1,
            _ => (int)(_keys * Math.Pow((_eta * u) - _eta + 1, _alpha)),
        };
        return Math.Min(rank, _keys - 1);
    }

    /// <summary>
    /// Maps neighbouring ranks to distant numbers, by Fibonacci hashing: the constant is 2^64 divided by the golden ratio.
    /// </summary>
    private static int Scatter(int rank)
    {
        var x = ((ulong)(uint)rank + 1) * 0x9E3779B97F4A7C15;
        return (int)(x >> 32);
    }
}
