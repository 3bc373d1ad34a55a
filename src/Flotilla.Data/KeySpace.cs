namespace Flotilla.Data;

/// <summary>A part of a replica's keys on disk. Append-only: docs/internals/storage.md lists the numbers that are reserved.</summary>
public enum KeySpace : byte
{
    /// <summary>All of the state that is in no other space.</summary>
    Head = 0,

    /// <summary>The records.</summary>
    Records = 1,

    /// <summary>The index of records by their expiry time.</summary>
    Expiry = 2,

    /// <summary>The index of records that a move has staged, by their slot.</summary>
    Staged = 5,
}
