using Flotilla.Client;

namespace Flotilla.Extensions;

/// <summary>The client shows other Redis types as JSON, which must not pass for the bytes that an application has stored.</summary>
internal static class RecordTypes
{
    /// <exception cref="FlotillaException">The record is of another type.</exception>
    public static FlotillaBytes PlainValue(this FlotillaRecord record) => record.Type is null
        ? record.Value
        : throw new FlotillaException(
            CallOutcome.Failed, "wrong_type",
            $"wrong_type: {record.Key} is a {record.Type} of a Redis client. Delete it, or use another prefix.");
}
