using System.Text;
using Flotilla.Data;
using Flotilla.Primitives;

namespace Flotilla.Shards.State.Quotas;

/// <summary>
/// One version of a cluster's quotas, ordered by prefix. A key counts only against the quota with the longest matching prefix, so a nested
/// quota can protect a part of a cache. Immutable.
/// </summary>
/// <remarks><code>table = version:varint  count:varint  count × (prefix:bytes  maxBytes:varint  evicts:u8)</code></remarks>
public sealed class QuotaTable
{
    /// <summary>The most quotas of a cluster.</summary>
    public const int MaxQuotas = 256;

    /// <summary>The index that stands for no quota.</summary>
    internal const int None = -1;

    private readonly byte[][] _prefixes;
    private readonly int[] _outer; // for each quota, the index of the quota that directly encloses it, or None

    /// <summary>Makes a table of quotas with different prefixes.</summary>
    public QuotaTable(ulong version, IEnumerable<Quota> quotas)
    {
        Version = version;
        All = [.. quotas.OrderBy(static quota => Encoding.UTF8.GetBytes(quota.Prefix), BytewiseOrder.Instance)];
        HasCaches = All.Any(static quota => quota.Evicts);
        _prefixes = [.. All.Select(static quota => Encoding.UTF8.GetBytes(quota.Prefix))];
        _outer = new int[All.Count];
        for (var i = 0; i < _outer.Length; i++)
        {
            _outer[i] = LongestMatch(_prefixes[i], i - 1);
        }
    }

    /// <summary>The table of a cluster that never had a quota.</summary>
    public static QuotaTable Empty { get; } = new(0, []);

    /// <summary>The version of the table. A later table has a higher version.</summary>
    public ulong Version { get; }

    /// <summary>The quotas.</summary>
    public IReadOnlyList<Quota> All { get; }

    /// <summary>Whether a quota evicts.</summary>
    public bool HasCaches { get; }

    /// <summary>The quota that counts for a key; null for none.</summary>
    public Quota? Find(ReadOnlySpan<byte> key)
    {
        var index = IndexOf(key);
        return index == None ? null : All[index];
    }

    /// <summary>The index of the quota that counts for a key, or <see cref="None"/>.</summary>
    internal int IndexOf(ReadOnlySpan<byte> key)
    {
        if (HiddenRange.Contains(key))
        {
            return None; // Hidden keys, which are internal records, belong to no quota.
        }

        // A binary search for the first prefix that sorts after the key.
        var low = 0;
        var high = _prefixes.Length;
        while (low < high)
        {
            var middle = (low + high) / 2;
            if (key.SequenceCompareTo(_prefixes[middle]) >= 0)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return LongestMatch(key, low - 1);
    }

    /// <summary>The index of the quota that directly encloses this quota, or <see cref="None"/>.</summary>
    internal int OuterOf(int index) => _outer[index];

    internal byte[] PrefixOf(int index) => _prefixes[index];

    internal void Write(EncodedWriter to)
    {
        to.Varint(Version);
        to.Varint((ulong)All.Count);
        foreach (var (index, quota) in All.Index())
        {
            to.Bytes(_prefixes[index]);
            to.Varint((ulong)quota.MaxBytes);
            to.Byte(quota.Evicts ? (byte)1 : (byte)0);
        }
    }

    internal static QuotaTable Read<TException>(ref EncodedReader<TException> from)
        where TException : IMalformed
    {
        var version = from.Varint(ulong.MaxValue);
        var quotas = new Quota[from.Int32(0, MaxQuotas)];
        ReadOnlyMemory<byte> previousPrefix = default;
        for (var i = 0; i < quotas.Length; i++)
        {
            var prefix = from.Bytes();
            var isInOrder = i == 0 || prefix.Span.SequenceCompareTo(previousPrefix.Span) > 0;
            from.Require(isInOrder && System.Text.Unicode.Utf8.IsValid(prefix.Span), "the prefixes of quotas are no texts in order");
            var maxBytes = (long)from.Varint(Quota.MostBytes);
            var evicts = from.Int32(0, 1) == 1;
            quotas[i] = new Quota(Encoding.UTF8.GetString(prefix.Span), maxBytes, evicts);
            previousPrefix = prefix;
        }

        return new QuotaTable(version, quotas);
    }

    // Finds the quota with the longest prefix that matches the key, or None. The search begins at `candidate`, the last quota that sorts at
    // or before the key. Any matching prefix is also a prefix of that quota's, so only the quotas that enclose it need to be tried.
    private int LongestMatch(ReadOnlySpan<byte> key, int candidate)
    {
        while (candidate != None && !key.StartsWith(_prefixes[candidate]))
        {
            candidate = _outer[candidate];
        }

        return candidate;
    }
}
