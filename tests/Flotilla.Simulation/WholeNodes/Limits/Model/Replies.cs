namespace Flotilla.Simulation.WholeNodes.Limits.Model;

/// <summary>Replies as <see cref="Testing.RedisConnection"/> prints them.</summary>
internal static class Replies
{
    public const string Ok = "+OK";
    public const string Null = "_";
    public const string WrongType = "-WRONGTYPE Operation against a key holding the wrong kind of value";

    public static string Bulk(string? text) => text is null ? Null : $"${text}";

    public static string Flag(bool isSet) => isSet ? ":1" : ":0";

    public static string Many(params IEnumerable<string> replies) => $"*[{string.Join(' ', replies)}]";

    public static string Bulks(params IEnumerable<string?> texts) => Many(texts.Select(Bulk));
}
