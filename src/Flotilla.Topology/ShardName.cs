namespace Flotilla.Topology;

/// <summary>
/// Hashes a shard's virtual nodes onto the consistent-hash ring. Virtual node i has the name <c>shard-&lt;id&gt;#&lt;i&gt;</c>, and its
/// point is derived from the CRC32 of that name. This struct holds the CRC32 of the common prefix, so that it is computed only once.
/// </summary>
internal readonly struct ShardName
{
    private readonly uint _prefix;

    private ShardName(uint prefix) => _prefix = prefix;

    public static ShardName Of(ShardId shard)
    {
        Span<byte> name = stackalloc byte[32];
        var word = "shard-"u8;
        word.CopyTo(name);
        shard.Value.TryFormat(name[word.Length..], out var digits);
        var separator = word.Length + digits;
        name[separator] = (byte)'#';
        return new ShardName(Crc32.Compute(name[..(separator + 1)]));
    }

    /// <summary>The checksum of the name of virtual node <paramref name="number"/>.</summary>
    public uint ChecksumOf(int number)
    {
        Span<byte> digits = stackalloc byte[16];
        number.TryFormat(digits, out var written);
        return Crc32.Continue(_prefix, digits[..written]);
    }
}
