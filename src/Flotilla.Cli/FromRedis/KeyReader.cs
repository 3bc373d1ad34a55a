using Flotilla.Server.Requests;
using Flotilla.Shards.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Cli.FromRedis;

/// <summary>A key of Redis as a record of Flotilla.</summary>
/// <param name="Key">The key.</param>
/// <param name="Value">The value, of a hash as Flotilla encodes it.</param>
/// <param name="ExpiresAtMs">When it expires, in milliseconds since 1970 by this machine's clock; 0 for never.</param>
/// <param name="Obstacle">Why it can't be copied, and has no value here; null if it can.</param>
internal sealed record SourceKey(byte[] Key, byte[] Value, long ExpiresAtMs = 0, string? Obstacle = null);

/// <summary>Reads keys from Redis in groups of bounded size. It asks for sizes first, so a huge value is never fetched.</summary>
/// <param name="maxKeyBytes">Flotilla's longest key.</param>
/// <param name="maxValueBytes">Flotilla's longest value.</param>
internal sealed class KeyReader(long maxKeyBytes, long maxValueBytes)
{
    /// <summary>The time of expiry of a key that does not exist.</summary>
    public const long Absent = -1;

    private const string TooLarge = "value over --max-value";
    private const int GroupBytes = 1 << 20;
    private static readonly byte[][] AllFields = RedisLink.Command("SAMPLES 0");

    /// <summary>When keys expire, as <see cref="SourceKey.ExpiresAtMs"/>, or <see cref="Absent"/>.</summary>
    public static async Task<long[]> ExpiriesAsync(RedisLink link, IEnumerable<byte[]> keys)
    {
        var left = await link.AskAsync([.. keys.Select(static key => RedisLink.Command("PTTL", key))]);
        var now = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
        return Array.ConvertAll(left, ms => ms.Integer switch
        {
            -2 => Absent,
            -1 => 0,
            _ => now + Math.Min(ms.Integer, RecordRules.MaxTtlMs),
        });
    }

    /// <summary>Why Flotilla can't have a record with this key; null if it can.</summary>
    public string? ObstacleOf(byte[] key) => key.Length == 0 ? "empty key" : key.Length > maxKeyBytes ? "key over --max-key" : null;

    /// <summary>Reads keys. Leaves out those that are deleted meanwhile, or get another type.</summary>
    public async IAsyncEnumerable<List<SourceKey>> ReadAsync(RedisLink link, byte[][] keys)
    {
        var (group, bytes) = (new List<Measured>(), 0L);
        foreach (var key in await MeasureAsync(link, keys))
        {
            var weight = key.Key.Length + (key.Obstacle is null ? key.Bytes : 0);
            if (group.Count > 0 && bytes + weight > GroupBytes)
            {
                yield return await FetchAsync(link, group);
                (group, bytes) = ([], 0);
            }

            group.Add(key);
            bytes += weight;
        }

        if (group.Count > 0)
        {
            yield return await FetchAsync(link, group);
        }
    }

    // Asks about each key that has no obstacle so far.
    private static async Task<IEnumerable<(Measured Key, RespReply Reply)>> AskAsync(
        RedisLink link, IEnumerable<Measured> keys, Func<Measured, byte[][]> command)
    {
        var asked = keys.Where(static key => key.Obstacle is null).ToList();
        return asked.Zip(await link.AskAsync(asked.ConvertAll(key => command(key))));
    }

    private async Task<List<Measured>> MeasureAsync(RedisLink link, byte[][] names)
    {
        var keys = names.Select(key => new Measured(key) { Obstacle = ObstacleOf(key) }).ToList();
        foreach (var (key, type) in await AskAsync(link, keys, static key => RedisLink.Command("TYPE", key.Key)))
        {
            key.IsHash = type.Text is "hash";
            key.Obstacle = type.Text is "string" or "hash" or "none" ? null : $"type {type.Text}";
        }

        // A field takes about three bytes at least. Counting the bytes of millions of fields would block Redis.
        foreach (var (key, length) in await AskAsync(link, keys, static key => RedisLink.Command(key.IsHash ? "HLEN" : "STRLEN", key.Key)))
        {
            key.Bytes = key.Length = length.Integer;
            key.Obstacle = key.Length * (key.IsHash ? 3 : 1) > maxValueBytes ? TooLarge : null;
        }

        // Redis knows only the memory of a hash, which is less than twice its bytes and 200 more for each field.
        foreach (var (key, memory) in await AskAsync(
            link, keys.Where(static key => key.IsHash), static key => RedisLink.Command("MEMORY USAGE", [key.Key, .. AllFields])))
        {
            key.Bytes = memory.Integer;
            key.Obstacle = key.Bytes > (2 * (key.Key.Length + maxValueBytes)) + (200 * (key.Length + 1)) ? TooLarge : null;
        }

        return keys;
    }

    private async Task<List<SourceKey>> FetchAsync(RedisLink link, List<Measured> group)
    {
        var read = group.Where(static key => key.Obstacle is not null)
            .Select(static key => new SourceKey(key.Key, [], Obstacle: key.Obstacle)).ToList();
        var values = (await AskAsync(link, group, static key => RedisLink.Command(key.IsHash ? "HGETALL" : "GET", key.Key))).ToList();
        var expiries = await ExpiriesAsync(link, values.Select(static value => value.Key.Key));
        foreach (var ((key, reply), expiresAtMs) in values.Zip(expiries))
        {
            if (expiresAtMs != Absent && (reply.Kind == RespReplyKind.BulkString || reply.Items.Count > 0))
            {
                var value = !key.IsHash ? reply.Bytes.ToArray()
                    : HashValue.Encode(reply.Items.Chunk(2).Select(static field => new HashField(field[0].Bytes, field[1].Bytes)));
                var obstacle = value.Length > maxValueBytes ? TooLarge
                    : !key.IsHash && RecordTypes.Of(value) != RecordType.String ? "string that begins with Flotilla's mark of a hash"
                    : null;
                read.Add(new SourceKey(key.Key, obstacle is null ? value : [], expiresAtMs, obstacle));
            }
        }

        return read;
    }

    // What is known about a key before its value is fetched.
    private sealed record Measured(byte[] Key)
    {
        public bool IsHash { get; set; }

        // The bytes of a string, or the fields of a hash.
        public long Length { get; set; }

        public long Bytes { get; set; }

        public string? Obstacle { get; set; }
    }
}
