using System.ComponentModel;
using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Text.Json.Serialization;

namespace Flotilla.Client;

/// <summary>
/// The version of a record, such as <c>1.0.42.0</c>. Each write gives a key a higher version than it ever had, also after a delete.
/// </summary>
/// <remarks>System.Text.Json and Newtonsoft.Json write a version as its text.</remarks>
[JsonConverter(typeof(RecordVersionJsonConverter)), TypeConverter(typeof(RecordVersionTextConverter))]
public readonly record struct RecordVersion : IComparable<RecordVersion>
{
    private readonly (ulong, ulong, ulong, ulong) _numbers;

    private RecordVersion((ulong, ulong, ulong, ulong) numbers) => _numbers = numbers;

    /// <summary>Below every version of a record. As a condition it means that there is no record.</summary>
    public static RecordVersion None => default;

    /// <summary>Stands for a version whose numbers were lost. No record has it, and all real versions are higher.</summary>
    internal static RecordVersion Lost => new((0, 0, 0, 1));

    /// <summary>Whether the left version is the earlier one.</summary>
    public static bool operator <(RecordVersion left, RecordVersion right) => left.CompareTo(right) < 0;

    /// <summary>Whether the left version is the later one.</summary>
    public static bool operator >(RecordVersion left, RecordVersion right) => left.CompareTo(right) > 0;

    /// <summary>Whether the left version is not the later one.</summary>
    public static bool operator <=(RecordVersion left, RecordVersion right) => left.CompareTo(right) <= 0;

    /// <summary>Whether the left version is not the earlier one.</summary>
    public static bool operator >=(RecordVersion left, RecordVersion right) => left.CompareTo(right) >= 0;

    /// <summary>Reads four numbers with dots between them.</summary>
    /// <exception cref="FormatException">The text is no version.</exception>
    public static RecordVersion Parse(string text) =>
        TryParse(text, out var version) ? version : throw new FormatException($"'{text}' is not a version, such as 1.0.42.0");

    /// <summary>Reads four numbers with dots between them. Returns false if the text is no version.</summary>
    public static bool TryParse([NotNullWhen(true)] string? text, out RecordVersion version)
    {
        version = None;
        Span<ulong> numbers = stackalloc ulong[4];
        var count = 0;
        foreach (var part in text.AsSpan().Split('.'))
        {
            if (count == 4 || !ulong.TryParse(text.AsSpan()[part], NumberStyles.None, CultureInfo.InvariantCulture, out numbers[count++]))
            {
                return false;
            }
        }

        version = count == 4 ? new RecordVersion((numbers[0], numbers[1], numbers[2], numbers[3])) : None;
        return count == 4;
    }

    /// <inheritdoc/>
    public int CompareTo(RecordVersion other) => _numbers.CompareTo(other._numbers);

    /// <summary>
    /// The four numbers with leading zeros, always 83 characters. These texts sort as their versions do, so a SQL column can compare
    /// them. <see cref="Parse"/> reads them.
    /// </summary>
    public string ToSortableString() => string.Create(
        CultureInfo.InvariantCulture, $"{_numbers.Item1:D20}.{_numbers.Item2:D20}.{_numbers.Item3:D20}.{_numbers.Item4:D20}");

    /// <summary>The four numbers, as HTTP and the command line show them.</summary>
    public override string ToString() =>
        string.Create(CultureInfo.InvariantCulture, $"{_numbers.Item1}.{_numbers.Item2}.{_numbers.Item3}.{_numbers.Item4}");
}
