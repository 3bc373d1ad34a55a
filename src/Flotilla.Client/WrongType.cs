namespace Flotilla.Client;

/// <summary>
/// The error <c>wrong_type</c>. Nodes show the Redis types as JSON: a small hash with its fields, and a collection as a summary. That JSON
/// must not pass for a string that an application has stored.
/// </summary>
internal static class WrongType
{
    /// <summary>The only type whose JSON has the record's content as text.</summary>
    public const string ReadableHash = "hash";

    /// <summary>The error for a record that was expected to be a string.</summary>
    public static FlotillaException Of(FlotillaRecord record) =>
        Error($"{record.Key} is a {record.Type} of a Redis client, not a string. Use a Redis client, another key, or delete it first.");

    /// <summary>The error for reading a value that lacks its record's content.</summary>
    public static FlotillaException NotReadable(string type) =>
        Error($"The value does not have the elements of its {type} as text. Read them with a Redis client, or with ElementsAsync.");

    /// <summary>The error for writing the JSON that shows a record of a Redis type.</summary>
    public static FlotillaException NotWritable(string type) =>
        Error($"The value was read from a {type}, and would be stored as a string. Nothing was written. Use COPY or RENAME of Redis.");

    private static FlotillaException Error(string message) => new(CallOutcome.Failed, "wrong_type", $"wrong_type: {message}");
}
