using System.Globalization;
using System.Security.Cryptography;
using Flotilla.Contracts.Queues;

namespace Flotilla.Backup.Restoring.Queues;

/// <summary>A job in a backup. A backup may have millions of jobs, so a restore remembers numbers instead of their texts.</summary>
/// <param name="Key">The job's key, with an empty serial.</param>
/// <param name="Payload">The <see cref="DigestOf">digest</see> of the job's payload.</param>
/// <param name="IsRestored">Whether the restore writes the job. False if it is not selected, or would be refused.</param>
internal readonly record struct BackedUpJob(JobKey Key, UInt128 Payload, bool IsRestored)
{
    /// <summary>The serial of a job as a number.</summary>
    public static UInt128 NumberOf(string serial) => UInt128.Parse(serial, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture);

    /// <summary>A number that stands for a key or a payload.</summary>
    public static UInt128 DigestOf(ReadOnlySpan<byte> bytes) => BitConverter.ToUInt128(SHA256.HashData(bytes));

    /// <summary>Whether a key with this job's serial is the one that the job has in the backup.</summary>
    public bool HasKey(JobKey key) => Key == key with { Serial = "" };
}
