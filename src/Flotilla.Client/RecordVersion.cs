using System.ComponentModel;
using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Text.Json.Serialization;

namespace Flotilla.Client;

/// <summary>
/// The version of a record, such as <c>1.0.42.0</c>. Each write gives a key a higher version than it has ever had, even if the key was
/// deleted in between.
/// </summary>
/// <remarks>System.Text.Json and Newtonsoft.Json serialize a version as a string.</remarks>
[JsonConverter(typeof(RecordVersionJsonConverter)), TypeConverter(typeof(RecordVersionTextConverter))]
public readonly record struct RecordVersion : IComparable<RecordVersion>
{
    private readonly (ulong, ulong, ulong, ulong) _numbers;

    private RecordVersion((ulong, ulong, ulong, ulong) numbers) => _numbers = numbers;

    /// <summary>
    /// Gets a value that is lower than the version of any record. In a condition, it requires that the key does not exist.
    /// </summary>
    public static RecordVersion None => default;

    /// <summary>Replaces a version that an old release serialized without its numbers. All real versions are higher.</summary>
    internal static RecordVersion Lost => new((0, 0, 0, 1));

    /// <summary>Determines whether the left version is older than the right version.</summary>
    public static bool operator <(RecordVersion left, RecordVersion right) => left.CompareTo(right) < 0;

    /// <summary>Determines whether the left version is newer than the right version.</summary>
    public static bool operator >(RecordVersion left, RecordVersion right) => left.CompareTo(right) > 0;

    /// <summary>Determines whether the left version is older than or equal to the right version.</summary>
    public static bool operator <=(RecordVersion left, RecordVersion right) => left.CompareTo(right) <= 0;

    /// <summary>Determines whether the left version is newer than or equal to the right version.</summary>
    public static bool operator >=(RecordVersion left, RecordVersion right) => left.CompareTo(right) >= 0;

    /// <summary>Parses a version, which consists of four numbers separated by dots, such as <c>1.0.42.0</c>.</summary>
    /// <exception cref="FormatException">The text is not a valid version.</exception>
    public static RecordVersion Parse(string text) =>
        TryParse(text, out var version) ? version : throw new FormatException($"'{text}' is not a version, such as 1.0.42.0");

    /// <summary>Tries to parse a version, such as <c>1.0.42.0</c>. Returns false if the text is null or not a valid version.</summary>
    public static bool TryParse([NotNullWhen(true)] string? text, out RecordVersion version)
    {
        version = None;
        Span<ulong> numbers = stackalloc ulong[4];
        var count = 0;
        foreach (var part in text.AsSpan().Split('.'))
        {
            if (count == 4 || !ulong.TryParse(text.AsSpan()[part], NumberStyles.None, CultureInfo.InvariantCulture, out numbers[count]))
            {
                return false;
            }

            count++;
        }

        version = count == 4 ? new RecordVersion((numbers[0], numbers[1], numbers[2], numbers[3])) : None;
        return count == 4;
    }

    /// <inheritdoc/>
    public int CompareTo(RecordVersion other) => _numbers.CompareTo(other._numbers);

    /// <summary>
    /// Formats the version with leading zeros, as a string of exactly 83 characters. These strings sort in version order, so you can
    /// compare them in a SQL column. <see cref="Parse"/> accepts this format.
    /// </summary>
    public string ToSortableString() => string.Create(
        CultureInfo.InvariantCulture, $"{_numbers.Item1:D20}.{_numbers.Item2:D20}.{_numbers.Item3:D20}.{_numbers.Item4:D20}");

    /// <summary>Formats the version as the HTTP API and the command line do, such as <c>1.0.42.0</c>.</summary>
    public override string ToString() =>
        string.Create(CultureInfo.InvariantCulture, $"{_numbers.Item1}.{_numbers.Item2}.{_numbers.Item3}.{_numbers.Item4}");
}
