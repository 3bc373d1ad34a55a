namespace Flotilla.Storage.Snapshots;

/// <summary>
/// A snapshot of this node has damage that no crash causes. The message names file and offset, and says how to rebuild the node
/// from its peers.
/// </summary>
public sealed class SnapshotCorruptException(string message) : IOException(message);

/// <summary>A snapshot has an unknown format version. Nothing was changed.</summary>
public sealed class SnapshotFormatException(string message) : IOException(message);

/// <summary>
/// A snapshot that the log needs is missing. The message names the file, and says how to rebuild the node from its peers.
/// </summary>
public sealed class SnapshotMissingException(string message) : IOException(message);
