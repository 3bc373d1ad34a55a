using System.Globalization;
using Flotilla.Raft;

namespace Flotilla.Storage.Snapshots;

/// <summary>Describes a complete snapshot file.</summary>
/// <param name="Group">The group whose state it holds.</param>
/// <param name="Index">The last entry that the state includes; at least 1.</param>
/// <param name="Term">That entry's term.</param>
/// <param name="Id">A random id of this file. Two snapshots with the same index have different ids, even if their content is equal.</param>
/// <param name="Bytes">The size of the file in bytes.</param>
public sealed record SnapshotInfo(GroupId Group, LogIndex Index, Term Term, ulong Id, long Bytes)
{
    private const string Extension = ".snap";

    /// <summary>The name of the file, which contains everything except its size.</summary>
    public string FileName =>
        string.Create(
            CultureInfo.InvariantCulture,
            $"{Group.Value:x16}-{Index.Value:D20}-{Term.Value:D20}-{Id:x16}{Extension}");

    /// <inheritdoc/>
    public override string ToString() => $"{Group}@{Index}/{Term} {Id:x16} ({Bytes} bytes)";

    /// <summary>Parses a file's name. Returns false if it is not that of a complete snapshot.</summary>
    internal static bool TryParse(string name, out SnapshotInfo info)
    {
        info = new SnapshotInfo(default, default, default, 0, 0);
        if (!name.EndsWith(Extension, StringComparison.Ordinal))
        {
            return false;
        }

        var parts = name[..^Extension.Length].Split('-');
        if (parts.Length != 4
            || !ulong.TryParse(parts[0], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var group)
            || !ulong.TryParse(parts[1], NumberStyles.None, CultureInfo.InvariantCulture, out var index)
            || !ulong.TryParse(parts[2], NumberStyles.None, CultureInfo.InvariantCulture, out var term)
            || !ulong.TryParse(parts[3], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var id))
        {
            return false;
        }

        info = new SnapshotInfo(new GroupId(group), new LogIndex(index), new Term(term), id, 0);
        return string.Equals(info.FileName, name, StringComparison.Ordinal);
    }
}
