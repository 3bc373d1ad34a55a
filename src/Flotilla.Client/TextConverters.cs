using System.ComponentModel;
using System.Globalization;

namespace Flotilla.Client;

/// <summary>Converts a type to and from text, for Newtonsoft.Json, ASP.NET's model binding and the configuration binder.</summary>
internal abstract class TextConverter<T> : TypeConverter
{
    /// <inheritdoc/>
    public override bool CanConvertFrom(ITypeDescriptorContext? context, Type sourceType) => sourceType == typeof(string);

    /// <inheritdoc/>
    public override object? ConvertFrom(ITypeDescriptorContext? context, CultureInfo? culture, object value) =>
        value is string text ? Parse(text) : base.ConvertFrom(context, culture, value);

    /// <inheritdoc/>
    public override object? ConvertTo(ITypeDescriptorContext? context, CultureInfo? culture, object? value, Type destinationType) =>
        value is T typed && destinationType == typeof(string) ? Format(typed) : base.ConvertTo(context, culture, value, destinationType);

    /// <exception cref="FormatException">The text is not valid.</exception>
    protected abstract T Parse(string text);

    protected abstract string Format(T value);
}

/// <summary>Converts a version to and from its four numbers.</summary>
internal sealed class RecordVersionTextConverter : TextConverter<RecordVersion>
{
    protected override RecordVersion Parse(string text) => RecordVersion.Parse(text);

    protected override string Format(RecordVersion value) => value.ToString();
}

/// <summary>Converts bytes to and from base64, since they need not be UTF-8.</summary>
internal sealed class FlotillaBytesTextConverter : TextConverter<FlotillaBytes>
{
    protected override FlotillaBytes Parse(string text) => Convert.FromBase64String(text);

    protected override string Format(FlotillaBytes value) => Convert.ToBase64String(value.Memory.Span);
}
