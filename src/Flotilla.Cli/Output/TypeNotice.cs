using Flotilla.Server;
using Flotilla.Server.Requests;

namespace Flotilla.Cli.Output;

/// <summary>
/// Plain output has no place for a record's type, so the JSON of a hash or collection looks like a string. This class says so on standard
/// error, once for each type.
/// </summary>
internal sealed class TypeNotice(Shell shell)
{
    /// <summary>Why no command stores the summary of a collection as a value.</summary>
    public const string OnlySummary =
        "has only the type and size of a Redis collection, not its elements; `flotilla backup` and `restore` copy those";

    private readonly HashSet<string> _reported = new(StringComparer.Ordinal);

    /// <summary>Notes that the value of a record is printed without its type, which is null for a string.</summary>
    /// <remarks>The warning calls the record by <paramref name="name"/>, which is its key if the output has one.</remarks>
    public void Printed(ReadOnlySpan<byte> name, string? type)
    {
        if (type is null || !_reported.Add(type))
        {
            return;
        }

        var advice = type is ShownValue.Hash or ShownValue.HashBase64
            ? "This output lacks the type, so `load` and `put` would store such records as strings. To copy them, use --output json."
            : "Only the type and size of such records are shown. `flotilla elements` prints their elements.";
        shell.Tell($"warning: {Printable.Field(name)} is a {Printable.Field(type)} of a Redis client. {advice}");
    }
}
