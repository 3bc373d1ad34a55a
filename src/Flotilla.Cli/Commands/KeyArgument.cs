using System.CommandLine;
using Flotilla.Cli.Flags;

namespace Flotilla.Cli.Commands;

/// <summary>Keys on the command line.</summary>
internal static class KeyArgument
{
    /// <summary>Reads the key. A key that begins with a dash needs <c>--</c> before it, because it is usually a misspelt flag.</summary>
    public static string Read(Invocation invocation, Argument<string> argument) => Checked(invocation, invocation.Argument(argument) ?? "");

    /// <summary>Reads several keys. A key that begins with a dash needs <c>--</c> before it.</summary>
    public static string[] Read(Invocation invocation, Argument<string[]> argument) =>
        [.. (invocation.Argument(argument) ?? []).Select(key => Checked(invocation, key))];

    private static string Checked(Invocation invocation, string key)
    {
        if (key.Length == 0)
        {
            throw new UsageException("an empty key is not allowed");
        }

        return key[0] == '-' && key.Length > 1 && !invocation.EndsFlags
            ? throw new UsageException($"there is no flag '{key}'; to use it as a key write -- before it")
            : key;
    }
}

/// <summary>Versions on the command line.</summary>
internal static class VersionText
{
    /// <summary>Refuses text that can't be a version, because it could not be sent in a header.</summary>
    public static string Check(string version)
    {
        var plain = version.Trim('"');
        return plain.Length > 0 && plain.All(c => c is > ' ' and < (char)127 and not '"')
            ? plain
            : throw new UsageException($"'{version}' is not a version; `flotilla get KEY --output json` shows a record's version");
    }
}
