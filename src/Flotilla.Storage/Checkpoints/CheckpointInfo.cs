using System.Globalization;
using Flotilla.Raft;

namespace Flotilla.Storage.Checkpoints;

/// <summary>
/// Describes a complete register checkpoint file. Such a file holds the writes that a Raft group took in the modes <c>quorum</c> and
/// <c>async</c>, so that the write-ahead log can drop its records of these writes (the <i>register records</i>).
/// </summary>
/// <param name="Group">The group whose registers it holds.</param>
/// <param name="Through">
/// The number of the last register record (<see cref="Wal.AppendRegisters"/>) that it includes; at least 1.
/// </param>
/// <param name="Id">A random id of this file.</param>
/// <param name="Bytes">The size of the file in bytes.</param>
public sealed record CheckpointInfo(GroupId Group, ulong Through, ulong Id, long Bytes)
{
    /// <summary>The name of the file. Each group has one, so a new checkpoint replaces the previous one.</summary>
    public string FileName => NameOf(Group);

    /// <inheritdoc/>
    public override string ToString() => $"{Group} through {Through} {Id:x16} ({Bytes} bytes)";

    private const string Extension = ".registers";
    private const string UnfinishedExtension = ".registers.tmp";

    /// <summary>The name of a group's file.</summary>
    internal static string NameOf(GroupId group) => string.Create(CultureInfo.InvariantCulture, $"{group.Value:x16}{Extension}");

    /// <summary>The name while the file is being written. It is unique, so that no bytes of an earlier file remain in it.</summary>
    internal string UnfinishedName => string.Create(CultureInfo.InvariantCulture, $"{Group.Value:x16}-{Id:x16}{UnfinishedExtension}");

    /// <summary>Whether this is the name of an unfinished checkpoint.</summary>
    internal static bool IsUnfinished(string name) => name.EndsWith(UnfinishedExtension, StringComparison.Ordinal);

    /// <summary>The group of the checkpoint with this name. Returns false if the name is not that of a checkpoint.</summary>
    internal static bool TryParse(string name, out GroupId group)
    {
        const int groupDigits = 16;
        var digits = name.AsSpan(0, Math.Min(groupDigits, name.Length));
        var startsWithGroup = ulong.TryParse(digits, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var value);
        group = new GroupId(value);
        return startsWithGroup && name == NameOf(group);
    }
}
