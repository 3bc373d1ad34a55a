using System.Text.RegularExpressions;

namespace Flotilla.Contracts;

/// <summary>
/// What clients and nodes both know about the keys of distributed locks, which have the form <c>PREFIX{TAG}NAME/PART</c>. The name is
/// percent-encoded. A digest, which begins with <c>#</c>, can replace the tag or the name.
/// </summary>
internal static partial class LockKeys
{
    private const RegexOptions Options = RegexOptions.NonBacktracking | RegexOptions.ExplicitCapture;

    [GeneratedRegex(@"^((fence-of-)?(lock|writer|seat-\d+)|reader-\w+|wait-[a-z]+-\w+)$", Options)]
    private static partial Regex Part { get; }

    [GeneratedRegex(@"(\{#[0-9a-f]{32}\}[^/]*|\}#[0-9a-f]{32})/$", Options)]
    private static partial Regex FolderWithDigest { get; }

    /// <summary>The hash tag of a lock: that of its name, or the whole name if it has none.</summary>
    public static string TagOf(string name)
    {
        var open = name.IndexOf('{', StringComparison.Ordinal);
        var close = name.IndexOf('}', open + 1);
        return open >= 0 && close > open + 1 ? name[(open + 1)..close] : name;
    }

    /// <summary>Whether a key is that of a lock's lease, fence or ticket, under any prefix.</summary>
    public static bool IsKey(string key)
    {
        var folder = key[..(key.LastIndexOf('/') + 1)];
        var tagEnd = folder.LastIndexOf('}');
        if (tagEnd < 0 || !Part.IsMatch(key.AsSpan(folder.Length)))
        {
            return false;
        }

        // Other programs have keys such as {user7}cart/lock too, but their tag does not follow from the text after it.
        var encodedName = folder[(tagEnd + 1)..^1];
        var tag = TagOf(Uri.UnescapeDataString(encodedName));
        return folder.EndsWith($"{{{tag}}}{encodedName}/", StringComparison.Ordinal) || FolderWithDigest.IsMatch(folder);
    }
}
