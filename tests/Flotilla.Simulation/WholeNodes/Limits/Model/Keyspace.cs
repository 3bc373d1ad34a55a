namespace Flotilla.Simulation.WholeNodes.Limits.Model;

/// <summary>An element of a collection: a name with its score or value. Lists, sets and strings have only names.</summary>
internal readonly record struct Element(string Name, string Data = "");

/// <summary>What a key holds. Its arrays are never changed.</summary>
/// <param name="Type">The reply of <c>TYPE</c>.</param>
/// <param name="Elements">In the order of the type's ranges. A string has one.</param>
internal sealed record KeyValue(string Type, Element[] Elements)
{
    /// <summary>The highest id that a stream has had.</summary>
    public string LastId { get; init; } = "";

    /// <summary>The last id that a stream's only group has read; null without a group.</summary>
    public string? Delivered { get; init; }

    /// <summary>The ids that the group has read and not acknowledged.</summary>
    public string[] Pending { get; init; } = [];

    public IEnumerable<string> Names => Elements.Select(static element => element.Name);

    public override string ToString() =>
        $"{Type} {string.Join(',', Elements.Select(static one => $"{one.Name}={one.Data}"))} {LastId} {Delivered ?? "-"} "
            + string.Join(',', Pending);
}

/// <summary>Some keys of a Redis that has no limits. <see cref="ModelRedis"/> runs commands on them.</summary>
internal sealed class Keyspace(IEnumerable<KeyValuePair<string, KeyValue>> values)
{
    public Dictionary<string, KeyValue> Values { get; } = new(values, StringComparer.Ordinal);

    public Keyspace Copy() => new(Values);

    /// <summary>Reads whose replies show whether a key holds exactly what it holds here.</summary>
    public IEnumerable<string[]> ReadsOf(string key)
    {
        if (!Values.TryGetValue(key, out var value))
        {
            return [["EXISTS", key]];
        }

        return value.Type switch
        {
            "string" => [["GET", key]],
            "list" => [["LRANGE", key, "0", "-1"]],
            "zset" => [["ZRANGE", key, "0", "-1", "WITHSCORES"]],
            "set" => [["SCARD", key], ["SMISMEMBER", key, .. value.Names]],
            "hash" => [["HLEN", key], ["HMGET", key, .. value.Names]],
            _ => [["TYPE", key], ["XRANGE", key, "-", "+"], ["XPENDING", key, ModelStreams.Group]],
        };
    }

    /// <summary>Equal for equal contents.</summary>
    public override string ToString() => string.Join('\n', Values.OrderBy(static one => one.Key, StringComparer.Ordinal));
}
