namespace Flotilla.Data;

/// <summary>
/// The sections into which a replica's keys on disk are divided. The numbers are stored, so they never change. docs/internals/storage.md
/// lists the reserved ones.
/// </summary>
public enum KeySpace : byte
{
    /// <summary>The replica's remaining state: everything except the records and their indexes.</summary>
    Head = 0,

    /// <summary>The records.</summary>
    Records = 1,

    /// <summary>The index of records by their expiry time.</summary>
    Expiry = 2,

    /// <summary>The index, by slot, of the records that were copied here for a slot move that is not complete yet.</summary>
    Staged = 5,
}
